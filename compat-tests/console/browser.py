"""Debian's Chromium, and a tab in which every error fails the test."""

import contextlib
import re
import shutil
import sys
from pathlib import Path

from broker import PASSWORD, PATIENCE_SECONDS, equal, eventually
from playwright.sync_api import sync_playwright

AXE = Path(sys.prefix, "node_modules/axe-core/axe.min.js").read_text()
WIDE, NARROW = {"width": 1280, "height": 800}, {"width": 375, "height": 800}
# Names under .test stand for other sites. No name leads off this machine.
NAMES = "--host-resolver-rules=MAP *.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"
VIOLATIONS = """async options => (await axe.run({resultTypes: ["violations"], preload: false, ...options})).violations
  .map(it => `${it.id}: ${it.nodes[0].html.slice(0, 200)} ${it.nodes[0].failureSummary}`)"""


@contextlib.contextmanager
def chromium():
    program = shutil.which("chromium-headless-shell") or sys.exit("Chromium is missing; run: compat-tests/setup console")
    with sync_playwright() as playwright:
        arguments = ["--disable-background-networking", "--no-proxy-server", "--disable-gpu", NAMES]
        yield playwright.chromium.launch(executable_path=program, args=arguments)


class Tab:
    def __init__(self, browser, **options):
        self.page = browser.new_context(viewport=WIDE, ignore_https_errors=True, **options).new_page()
        self.page.set_default_timeout(PATIENCE_SECONDS * 1000)
        self.root, self.errors, self.refused_urls = None, [], set()
        self.page.on("console", self.note_message)
        self.page.on("pageerror", lambda error: self.errors.append(str(error)))
        self.page.on("dialog", self.answer_dialog)

    def note_message(self, message):
        url = message.location["url"].split("?notice=")[0]
        is_expected = message.text.startswith("Failed to load resource") and url in self.refused_urls
        if message.type == "error" and not is_expected:
            self.errors.append(f"{message.text} at {url}")

    def answer_dialog(self, dialog):
        if dialog.type != "confirm":
            self.errors.append(f"a script opened the dialog {dialog.message}")
        dialog.accept()

    def attach(self, broker):
        self.root = f"http://{broker.http}/"
        if broker.has_logins:
            self.log_in("admin")

    def log_in(self, user):
        self.open("login").fill(user=user, password=PASSWORD).submit("Log in")

    def open(self, path, status=200):
        if status != 200:
            self.refused_urls.add(self.root + path)
        equal((path, self.page.goto(self.root + path).status), (path, status))
        if not path:
            # Warnings of this machine's disk can push a test's findings among the folded ones.
            self.page.evaluate("document.querySelector('#more-problems')?.setAttribute('open', '')")
        return self

    def text(self, selector="main"):
        return " ".join(" ".join(self.page.locator(selector).all_inner_texts()).split())

    def has(self, *phrases, within="main"):
        """In a phrase, … stands for any text."""
        text = self.text(within)
        for phrase in phrases:
            assert re.search(".*".join(map(re.escape, phrase.split("…"))), text), f"no {phrase!r} at {self.page.url}: {text[:1500]}"
        return self

    def lacks(self, *phrases, within="main"):
        text = self.text(within)
        assert not any(phrase in text for phrase in phrases), f"one of {phrases} is at {self.page.url}: {text[:1500]}"
        return self

    def shows(self, *phrases, within="main"):
        """Waits for the open page to show them."""
        return eventually(lambda: self.has(*phrases, within=within))

    def finds(self, path, *phrases, within="main"):
        """Loads the page until it has them, because a node learns of a change a little after its client."""
        eventually(lambda: self.page.request.get(self.root + path).ok)
        return eventually(lambda: self.open(path).has(*phrases, within=within))

    def column(self, heading):
        """The cells under the first heading of this name."""
        script = """name => {
          const heading = [...document.querySelectorAll("th")].find(it => it.textContent.trim() == name);
          return [...heading?.closest("table").tBodies[0].rows ?? []].map(row => row.cells[heading.cellIndex]?.innerText.trim());
        }"""
        return self.page.evaluate(script, heading)

    def fill(self, within="main", /, **fields):
        for name, value in fields.items():
            field = self.page.locator(within).locator(f"[name='{name}']:visible")
            if isinstance(value, bool):
                field.set_checked(value)
            elif field.evaluate("it => it.matches('select')"):
                field.select_option(value)
            else:
                field.fill(value)
        return self

    def press(self, name):
        self.page.get_by_role("button", name=name).first.click()
        return self

    def submit(self, name):
        """Presses a button that leads to a new page."""
        self.page.evaluate("window.isOldPage = true; document.querySelector('.form-error')?.remove()")
        self.press(name)
        self.page.wait_for_function("() => !window.isOldPage && document.readyState == 'complete' || document.querySelector('.form-error')")
        equal(self.text(".form-error"), "")
        return self

    def is_refused(self, name, *phrases):
        return self.press(name).shows(*phrases, within=".form-error")

    def follow(self, name, within="body"):
        with self.page.expect_navigation():
            self.page.locator(within).get_by_role("link", name=name, exact=True).first.click()
        return self

    def unfold(self, text):
        self.page.locator("summary", has_text=text).first.click()
        return self

    def open_record(self, text=""):
        self.page.locator("tr.record", has_text=text).first.locator(".value").click()
        return self.shows("Timestamp", within=".opened")

    def flaws(self):
        """What axe finds in light and dark, and what does not fit a narrow window."""
        self.page.evaluate("document.querySelectorAll('#refresh').forEach(it => it.checked = false)")
        self.page.evaluate(AXE)
        flaws = self.page.evaluate(VIOLATIONS, {})
        self.page.emulate_media(color_scheme="dark")
        flaws += self.page.evaluate(VIOLATIONS, {"runOnly": ["color-contrast", "link-in-text-block"]})
        self.page.emulate_media(color_scheme="light")
        for window in NARROW, WIDE:
            self.page.set_viewport_size(window)
            if (width := self.page.evaluate("document.documentElement.scrollWidth")) > window["width"]:
                flaws.append(f"it needs {width} of {window['width']} pixels")
        return [f"{self.page.url.removeprefix(self.root)[:40]}: {flaw}" for flaw in flaws]
