"""Follows each page of the manual that has commands, and compares what the pages quote with the examples."""

import os
import shutil
import subprocess
import sys
from functools import partial
from pathlib import Path

from blocks import REPOSITORY, Mode, blocks_of
from verdicts import detects, main

WORK = Path(os.environ["WORK"])
DOCS = REPOSITORY / "docs"
PAGES = sorted(DOCS.rglob("*.md"))
SLOW_MARK = "<!-- suite: manual-applications -->"
GUIDE_WORDS_MAX = 800
# A page has the default ports to itself, reaches no other host, and its processes end with it.
ISOLATION = ["unshare", "--net", "--pid", "--kill-child", "--mount-proc", "sh", "-c", 'ip link set lo up && "$@"; exit', "sh"]


def follow(page):
    folder = WORK / f"{page.parent.name}-{page.stem}"
    for name in "examples", "deploy":
        shutil.copytree(REPOSITORY / name, folder / name, symlinks=True)
    programs = folder / ".bin"
    programs.mkdir()
    (programs / "ottla").symlink_to(os.environ["OTTLA_BINARY"])
    path = f"{programs}:{Path(sys.executable).parent}:{os.environ['PATH']}"
    environment = os.environ | {"PATH": path, "TMPDIR": str(WORK), "PYTHONUNBUFFERED": "1", "PYTHONDONTWRITEBYTECODE": "1"}
    command = [*ISOLATION, sys.executable, Path(__file__).with_name("terminal.py"), page]
    result = subprocess.run(command, cwd=folder, env=environment, stderr=subprocess.PIPE, text=True, check=False)
    assert result.returncode == 0, result.stderr


def without_indentation(text):
    return "".join(f"\n{line.strip()}" for line in text.splitlines()) + "\n"


def check_quotes(*pages):
    for page in pages:
        for block in (it for it in blocks_of(page) if it.mode is Mode.QUOTE):
            source = without_indentation((REPOSITORY / block.argument).read_text())
            assert without_indentation(block.text) in source, f"{page.name}:{block.line} is not in {block.argument}"


def check_guides(*pages):
    for page in pages:
        assert len(page.read_text().split()) <= GUIDE_WORDS_MAX, f"{page.name} has over {GUIDE_WORDS_MAX} words"
        for block in blocks_of(page):
            assert block.language != "bash", f"{page.name}:{block.line} is never run"
            assert block.argument or block.mode is not Mode.SKIP, f"{page.name}:{block.line} is skipped without a reason"


def page_tests(is_slow):
    pages = [it for it in PAGES if any(block.is_command for block in blocks_of(it)) and (SLOW_MARK in it.read_text()) == is_slow]
    return {str(page.relative_to(DOCS)): partial(follow, page) for page in pages}


def try_page(check, name, text):
    page = WORK / f"{name}.md"
    page.write_text(text)
    check(page)


WRONG_PAGES = [
    (follow, "a_command_fails", "```sh\nottla --no-such-option | cat\ntrue\n```\n", "the wrong exit code"),
    (follow, "the_output_differs", "```sh\nottla --version\n```\n\n```text\nkafka ...\n```\n", "`kafka ...` is not in"),
    (check_quotes, "a_quote_is_stale", "<!-- test: quotes Cargo.toml -->\n```toml\nname = 1\n```\n", "is not in Cargo.toml"),
    (check_guides, "a_command_is_not_run", "```bash\nottla\n```\n", "is never run"),
]

if sys.argv[2:] == ["applications"]:
    main(page_tests(is_slow=True))
main(
    {
        "quotes_match_their_files": partial(check_quotes, REPOSITORY / "README.md", *PAGES),
        "guides_are_short_and_run": partial(check_guides, *(it for it in PAGES if it.parent.name in ("start", "guides"))),
        **page_tests(is_slow=False),
    },
    {name: detects(partial(try_page, check, name, text), complaint) for check, name, text, complaint in WRONG_PAGES},
)
