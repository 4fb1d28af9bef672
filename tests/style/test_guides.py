#!/usr/bin/env python3
"""Checks that the guides and tutorials are short, start with commands, and do not send their readers to decision records.
Also checks that docs/README.md, which is the site's navigation, lists every page."""
import pathlib
import re
import sys

DOCS = pathlib.Path(__file__).resolve().parents[2] / "docs"
GUIDES = ("how-to/*.md", "tutorials/*.md", "../docker/README.md")
MAX_WORDS = 1500
MAX_WORDS_BEFORE_CODE = 120


def guide_problems(text):
    if re.search(r"decisions/|\b[Dd]ecisions?\s+\d", text):
        yield "refers to a decision record; state what the reader needs instead"
    code = re.search(r"^ *```|\n\n {4,}\S", text, re.M)
    if not code or len(text[:code.start()].split()) > MAX_WORDS_BEFORE_CODE:
        yield f"has no block of commands or code within its first {MAX_WORDS_BEFORE_CODE} words"
    if len(text.split()) > MAX_WORDS:
        yield f"has {len(text.split())} words, and the limit is {MAX_WORDS}; leave out rare cases, or split it by task"


def main():
    guides = sorted(path for pattern in GUIDES for path in DOCS.glob(pattern))
    problems = [f"{path} {problem}" for path in guides for problem in guide_problems(path.read_text())]
    index = (DOCS / "README.md").read_text()
    problems += [f"{path} is not listed in docs/README.md" for path in sorted(DOCS.rglob("*.md"))
                 if path.parent.name != "decisions" and path != DOCS / "README.md" and f"({path.relative_to(DOCS)})" not in index]
    print("\n".join(problems) or f"all {len(guides)} guides follow the rules")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
