#!/usr/bin/env python3
"""Checks that the references to documents and source files resolve.

In Markdown files, every relative link must name an existing file and heading, and every source path in backticks must exist.
A path may omit leading directories. In all files, every path under docs/ must exist, and so must its anchor. The same applies to
the quoted pages of the manual that alerts and the console link to, and to the number in "decision N".

The console's manual must contain every file that its pages link to, and the console's own links must name its sections and tabs.
Every alert must link to a page of the console."""
import os
import pathlib
import re
import subprocess
import sys
import tempfile

from support import ROOT
from support.sources import SOURCE_DIRECTORIES, project_files

CONSOLE = ROOT / "client/console"

LINK = re.compile(r"\]\(([^)\s]+)\)|^\[[^\]]+\]: (\S+)$", re.M)
SOURCE_PATH = re.compile(r"`((?:%s)/[a-z0-9_./-]*|[a-z0-9_][a-z0-9_./-]*\.(?:c|h|def|proto|py|sh|cmake))`"
                         % "|".join(SOURCE_DIRECTORIES))
DOCUMENT_PATH = re.compile(r"(?:(?<![\w-])docs/|manualLink\('|[\"'](?=(?:how-to|reference|tutorials)/))(\w[\w./-]*\.md)(?:#([\w-]+))?")
DECISIONS = re.compile(r"\b[Dd]ecisions?[\s*#/]+(\d+(?:(?:,|,? and)[\s*#/]+\d+)*)\b")


def prose(path):
    """Returns the text of a Markdown file without its fenced code blocks."""
    return re.sub(r"^ *```.*?^ *```", "", path.read_text(), flags=re.M | re.S)


def anchors(path):
    """Returns the anchors that GitHub generates for the headings of a Markdown file."""
    headings = re.findall(r"^#+ (.*)$", prose(path), re.M)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def manual_files():
    """Returns the files that the build embeds as the console's manual."""
    with tempfile.TemporaryDirectory() as directory:
        subprocess.run(["cmake", "-DOUTPUT_DIR=" + directory, "-P", CONSOLE / "list_files.cmake"], check=True)
        return {ROOT / name for name in pathlib.Path(directory, "manual.txt").read_text().split()}


def broken_links(path, manual):
    for match in LINK.finditer(prose(path)):
        link = match[1] or match[2]
        if "://" in link:
            continue
        name, _, anchor = link.partition("#")
        target = path.parent / name if name else path
        if not target.exists():
            yield f"the link {link} names a missing file"
        elif anchor and target.suffix == ".md" and anchor not in anchors(target):
            yield f"the link {link} names a missing heading"
        elif path in manual and target.resolve() not in manual:
            yield f"the link {link} is dead in the console's manual; link to a file, or write the path in backticks"


def broken_console_links():
    sections = re.findall(r"\{ id: '(\w*)'", (CONSOLE / "main.js").read_text())
    for path in CONSOLE.rglob("*.js"):
        for section, tab in re.findall(r"\b(?:link|go)\('(\w+)'(?:[^)]*\btab: '(\w+)')?", path.read_text()):
            if section not in sections:
                yield f"{path.relative_to(ROOT)}: the console has no section {section}"
            elif tab and not re.search(rf"pageTabs\([^`]*\b{tab}: '", (CONSOLE / f"pages/{section}.js").read_text()):
                yield f"{path.relative_to(ROOT)}: the section {section} has no tab {tab}"


def alerts_without_page():
    rules = re.findall(r'\{"(\w+)",\s+ALERT_ON_(\w+)', (ROOT / "node/monitor/alert.c").read_text())
    remedies = re.findall(r"page: \([{ ]*(\w*).*codes: `([^`]*)`", (CONSOLE / "components/alerts.js").read_text())
    for code in {code for _, codes in remedies for code in codes.split()} - dict(rules).keys():
        yield f"client/console/components/alerts.js: the alert {code} does not exist"
    for code, scope in rules:
        if [subject for subject, codes in remedies if code in codes.split()] not in ([""], [scope.lower()]):
            yield f"client/console/components/alerts.js: the alert {code} needs exactly one page, which must fit its scope"


def missing_sources(path, suffixes):
    for name in SOURCE_PATH.findall(prose(path)):
        is_test_name = name.startswith("packaging/") and not os.path.splitext(name)[1]
        if not is_test_name and name.rstrip("/") not in suffixes and not (ROOT / name).exists():
            yield f"the source path {name} does not exist"


def missing_documents(path):
    for name, anchor in DOCUMENT_PATH.findall(path.read_text(errors="replace")):
        if not (ROOT / "docs" / name).exists():
            yield f"the document docs/{name} does not exist"
        elif anchor and anchor not in anchors(ROOT / "docs" / name):
            yield f"the document docs/{name} has no heading {anchor}"


def missing_decisions(path):
    for numbers in DECISIONS.findall(path.read_text(errors="replace")):
        for number in re.findall(r"\d+", numbers):
            if not any((ROOT / "docs/decisions").glob(f"{int(number):04}-*.md")):
                yield f"decision {number} does not exist; docs/decisions/README.md lists the records"


def main():
    files = project_files()
    suffixes = {"/".join(file.parts[i:]) for file in files for i in range(len(file.parts))}
    manual = manual_files()
    problems = [*broken_console_links(), *alerts_without_page()]
    for file in files:
        path = ROOT / file
        found = list(broken_links(path, manual)) if file.suffix == ".md" else []
        found += missing_documents(path)
        found += missing_decisions(path)
        if file.suffix == ".md":
            found += missing_sources(path, suffixes)
        problems += [f"{file}: {problem}" for problem in found]
    print("\n".join(problems) or f"all references in {len(files)} files resolve")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
