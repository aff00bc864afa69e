"""Draws bars and curves as SVG. A chart has its own background, so that it reads on light and dark pages."""

import math
from collections.abc import Iterable
from html import escape

from results import title

COLORS = {"null": "#9aa4ae", "ottla": "#0b7a75", "kafka": "#d9822b"}
WIDTH, LEFT, RIGHT, TOP = 760, 260, 735, 58
BAR_HEIGHT, GAP = 9, 10
PANEL_WIDTH, PANEL_HEIGHT, PLOT_WIDTH, PLOT_HEIGHT = 245, 185, 180, 125


def text(x: float, y: float, content: str, attributes: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" {attributes}>{escape(content)}</text>'


def bar(x: float, y: float, width: float, color: str) -> str:
    return f'<rect x="{x}" y="{y}" width="{width:.1f}" height="{BAR_HEIGHT - 1}" fill="{color}"/>'


def draw_bars(heading: str, groups: dict[str, dict[str, float | None]]) -> str:
    """`groups` has each broker's value by the label of the group. The axis is linear and begins at zero."""
    largest = max(value or 0 for values in groups.values() for value in values.values())
    power = 10 ** math.floor(math.log10(largest / 6))
    step = next(power * factor for factor in (1, 2, 5, 10) if 6 * power * factor >= largest)
    ticks = math.ceil(largest / step)
    scale, group_height = (RIGHT - LEFT) / (ticks * step), len(COLORS) * BAR_HEIGHT + GAP
    bottom = TOP + len(groups) * group_height
    parts = []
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
    return frame(heading, COLORS, bottom + 22, parts)


def draw_curves(heading: str, labels: list[str], panels: dict[str, dict[str, list[float]]]) -> str:
    """`panels` has each broker's values at the `labels`, by the panel's caption. All share one logarithmic axis."""
    logarithms = [math.log10(value) for curves in panels.values() for values in curves.values() for value in values]
    powers = range(math.floor(min(logarithms)), math.ceil(max(logarithms)) + 1)
    power_height = PLOT_HEIGHT / (len(powers) - 1)
    parts = []
    for position, (caption, curves) in enumerate(panels.items()):
        line, column = divmod(position, WIDTH // PANEL_WIDTH)
        left = 60 + column * PANEL_WIDTH
        bottom = TOP + 26 + line * PANEL_HEIGHT + PLOT_HEIGHT
        xs = [left + index * PLOT_WIDTH / (len(labels) - 1) for index in range(len(labels))]
        parts.append(text(left, bottom - PLOT_HEIGHT - 12, caption, 'font-weight="bold"'))
        parts += [text(x, bottom + 17, label, 'text-anchor="middle"') for x, label in zip(xs, labels, strict=True)]
        for index, power in enumerate(powers):
            y = bottom - index * power_height
            parts.append(f'<path d="M{left} {y:.0f}h{PLOT_WIDTH}" stroke="#e1e4e8"/>')
            parts.append(text(left - 6, y + 4, f"{10**power:g}", 'text-anchor="end"'))
        for broker, values in curves.items():
            ys = (bottom - (math.log10(value) - powers[0]) * power_height for value in values)
            points = " ".join(f"{x:.0f},{y:.1f}" for x, y in zip(xs, ys, strict=True))
            parts.append(f'<polyline points="{points}" fill="none" stroke="{COLORS[broker]}" stroke-width="2.5"/>')
    return frame(heading, ["ottla", "kafka"], bottom + 30, parts)


def frame(heading: str, brokers: Iterable[str], height: int, content: list[str]) -> str:
    size = f'width="{WIDTH}" viewBox="0 0 {WIDTH} {height}"'
    parts = [f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="12" fill="#24292f">']
    parts += [f"<title>{escape(heading)}</title>", '<rect width="100%" height="100%" rx="6" fill="#fff"/>']
    parts.append(text(14, 22, heading, 'font-size="14" font-weight="bold"'))
    for index, broker in enumerate(brokers):
        parts += [bar(LEFT + 120 * index, 36, 16, COLORS[broker]), text(LEFT + 120 * index + 22, 44, title(broker))]
    return "\n".join([*parts, *content, "</svg>\n"])
