"""Drives the console in the system's Chromium, through Playwright."""
import contextlib
import os
import shutil
import sys

from support.install import CACHE, NotInstalled, pip, use_venv

CHROMIUM = os.environ.get("CHROMIUM") or shutil.which("chromium")
VENV = os.path.join(CACHE, "venv-playwright")

try:
    if not CHROMIUM:
        raise NotInstalled("chromium is not on the PATH; install it, or set CHROMIUM")
    pip("playwright", "playwright", version="1.66.1", venv=VENV)()
except NotInstalled as reason:
    print("skipped:", reason)
    sys.exit(77)
use_venv(VENV)
from playwright.sync_api import expect, sync_playwright

HANG_MS = 180000  # Only for a hang. A browser is slow on a busy machine.
expect.set_options(timeout=HANG_MS)


class Console:
    """A browser tab. It finds elements by their roles and labels, as a screen reader does."""

    def __init__(self, page, url):
        self.page, self.url, self.faults, self.others = page, url, [], []
        self.main, self.dialog = page.get_by_role("main"), page.get_by_role("dialog")
        page.on("pageerror", lambda error: self.faults.append(error.stack))
        page.on("console", self.check_log_message)
        page.add_init_script("""addEventListener('securitypolicyviolation',
            event => console.error(`violation of ${event.violatedDirective} at ${event.sourceFile}:${event.lineNumber}`))""")
        page.on("request", self.check_request)

    def check_request(self, request):
        """Allows only the page's own address, and the nodes in `others`, to which it may move."""
        is_probe = request.frame.parent_frame and request.url.endswith("/livez")
        if not is_probe and not request.url.startswith((self.url, *self.others)):
            self.faults.append("request to " + request.url)

    def check_log_message(self, message):
        if message.type == "error" and not message.text.startswith("Failed to load resource"):
            self.faults.append(message.text)

    def stay(self):
        """Keeps the page on its node while that is down, by making the other nodes unreachable."""
        self.page.route("**/livez", lambda route: route.abort())

    def open(self, address):
        self.page.goto(f"{self.url}/#/{address}")

    def click(self, name, within=None):
        scope = within or self.page
        scope.get_by_role("button", name=name, exact=True).or_(scope.get_by_role("link", name=name, exact=True)).first.click()

    def fill(self, values, within=None):
        for label, value in values.items():
            field = (within or self.dialog).get_by_label(label, exact=True)
            if field.evaluate("field => field.tagName") == "SELECT":
                field.select_option(value)
            else:
                field.fill(value)

    def submit(self, action, values=None):
        self.fill(values or {})
        self.click(action, self.dialog)
        expect(self.dialog).to_be_hidden()

    def row(self, text):
        return self.main.get_by_role("row").filter(has_text=text)

    def shows(self, text):
        expect(self.main).to_contain_text(text)


@contextlib.contextmanager
def console(url, **options):
    """Yields a Console. Fails if the page raised an exception, violated its security policy or contacted another host."""
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=CHROMIUM, args=[
            "--disable-gpu", "--disable-quic", "--host-resolver-rules=MAP attacker.test 127.0.0.1"])
        context = browser.new_context(ignore_https_errors=True, **options)
        context.set_default_timeout(HANG_MS)
        tab = Console(context.new_page(), url)
        try:
            yield tab
        except Exception:
            print("The page showed:", tab.page.inner_text("body"), *tab.faults, sep="\n")
            raise
        assert not tab.faults, "\n".join(tab.faults)
