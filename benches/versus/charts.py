"""Draws groups of horizontal bars as SVG. A chart has its own background, so that it reads on light and dark pages."""

import math
from html import escape

from results import title

COLORS = {"null": "#9aa4ae", "ottla": "#0b7a75", "kafka": "#d9822b"}
WIDTH, LEFT, RIGHT, TOP = 760, 260, 735, 58
BAR_HEIGHT, GAP = 9, 10


def text(x: float, y: float, content: str, attributes: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" {attributes}>{escape(content)}</text>'


def bar(x: float, y: float, width: float, color: str) -> str:
    return f'<rect x="{x}" y="{y}" width="{width:.1f}" height="{BAR_HEIGHT - 1}" fill="{color}"/>'


def draw(heading: str, groups: dict[str, dict[str, float | None]]) -> str:
    """`groups` has each broker's value by the label of the group. The axis is linear and begins at zero."""
    largest = max(value or 0 for values in groups.values() for value in values.values())
    power = 10 ** math.floor(math.log10(largest / 6))
    step = next(power * factor for factor in (1, 2, 5, 10) if 6 * power * factor >= largest)
    ticks = math.ceil(largest / step)
    scale, group_height = (RIGHT - LEFT) / (ticks * step), len(COLORS) * BAR_HEIGHT + GAP
    bottom = TOP + len(groups) * group_height
    parts = [f"<title>{escape(heading)}</title>", '<rect width="100%" height="100%" rx="6" fill="#fff"/>']
    parts.append(text(14, 22, heading, 'font-size="14" font-weight="bold"'))
    for index, (broker, color) in enumerate(COLORS.items()):
        parts += [bar(LEFT + 120 * index, 36, 16, color), text(LEFT + 120 * index + 22, 44, title(broker))]
    for tick in range(ticks + 1):
        x = LEFT + tick * step * scale
        parts.append(f'<path d="M{x:.0f} {TOP - 4}V{bottom - 4}" stroke="#e1e4e8"/>')
        parts.append(text(x, bottom + 10, f"{tick * step:g}", 'text-anchor="middle"'))
    for position, (label, values) in enumerate(groups.items()):
        top = TOP + position * group_height
        parts.append(text(LEFT - 8, top + 17, label, 'text-anchor="end"'))
        for index, (broker, color) in enumerate(COLORS.items()):
            y, value = top + index * BAR_HEIGHT, values[broker]
            gap = text(LEFT + 2, y + 8, "no figure", f'font-size="9" fill="{color}"')
            parts.append(gap if value is None else bar(LEFT, y, value * scale, color))
    size = f'width="{WIDTH}" viewBox="0 0 {WIDTH} {bottom + 22}"'
    head = f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="12" fill="#24292f">'
    return "\n".join([head, *parts, "</svg>\n"])
