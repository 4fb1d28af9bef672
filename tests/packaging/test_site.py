#!/usr/bin/env python3
"""Builds the site of ./run docs, and uses its navigation and search in a browser, which may contact no other host.

The build itself fails for a broken link, and for a page that docs/README.md does not list."""
import functools
import http.server
import os
import pathlib
import re
import subprocess
import tempfile
import threading

from support.browser import console, expect

ROOT = pathlib.Path(__file__).resolve().parents[2]

MARKED = pathlib.Path(os.environ.get("FLOTILLA_JAVASCRIPT_DIR", "/usr/share/javascript"), "marked/marked.min.js")


class Handler(http.server.SimpleHTTPRequestHandler):
    def log_message(self, *_):
        pass


def check_home(tab):
    tab.shows("a replicated message broker")
    expect(tab.page.get_by_label("Tabs").get_by_role("link")).to_have_text(["Start", "Guides", "Reference", "Internals"])
    assert tab.page.locator("h1 img").evaluate("logo => logo.naturalWidth > 0")


def check_code_is_not_cut_off(tab):
    for width in 400, 1280:
        tab.page.set_viewport_size({"width": width, "height": 720})
        for page in "tutorials/python", "how-to/work-queue", "how-to/deploy", "index":
            tab.page.goto(f"{tab.url.rstrip('/')}/{page}.html")
            hidden = tab.page.locator("pre > code").evaluate_all("all => all.filter(c => c.scrollWidth > c.clientWidth).length")
            assert hidden == 0, f"{page} cuts off {hidden} blocks of code at a width of {width}"


def check_navigation(tab):
    tab.click("Guides", tab.page.get_by_label("Tabs"))
    tab.click("Scale a consumer group")
    tab.click("group_member.c")
    tab.shows("flotilla_consumer_poll")
    tab.click("Start", tab.page.get_by_label("Tabs"))
    tab.click("glossary")
    expect(tab.page.locator("#glossary")).to_be_in_viewport()


def check_search(tab):
    for query, guide in ("retry", "how-to/work-queue"), ("transactions", "how-to/transactions"), ("compaction", "how-to/topics"):
        field = tab.page.get_by_role("textbox", name="Search")
        field.fill(query)
        field.press("End")
        expect(tab.page.locator(".md-search-result__link").first).to_have_attribute("href", re.compile(guide))
        expect(tab.page.locator(".md-search-result__link[href*='decisions/']")).to_have_count(0)


def check_blocks(tab, site):
    """MkDocs has its own dialect of Markdown. Compares each page with Marked, which has GitHub's."""
    tab.page.add_script_tag(path=MARKED)
    differences = []
    for source in (ROOT / "docs").rglob("*.md"):
        name = str(source.relative_to(ROOT / "docs").with_suffix(".html")).replace("README", "index")
        found = re.search("<article.*</article>", pathlib.Path(site, name).read_text(), re.S)[0]
        expected = tab.page.evaluate("text => marked.parse(text)", source.read_text())
        differences += [f"{name} has {found.count(tag)} of {tag} instead of {expected.count(tag)}"
                        for tag in ("<pre>", "<li>", "<tr>") if found.count(tag) != expected.count(tag)]
    assert not differences, "\n".join(differences)


def main():
    with tempfile.TemporaryDirectory() as site:
        subprocess.run([ROOT / "packaging/site/mkdocs.sh", "build", "--site-dir", site], check=True)
        server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(Handler, directory=site))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        with console(f"http://127.0.0.1:{server.server_port}") as tab:
            tab.page.goto(tab.url)
            check_home(tab)
            check_code_is_not_cut_off(tab)
            check_navigation(tab)
            check_search(tab)
            check_blocks(tab, site)
    print("the site works")


if __name__ == "__main__":
    main()
