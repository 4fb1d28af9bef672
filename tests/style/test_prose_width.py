#!/usr/bin/env python3
"""test_prose_width.py [--write]: checks that the prose of all Markdown files fits the width of the code. --write rewraps it.

Only a paragraph with a line that is too long is rewrapped, so that a small edit gives a small diff. Code blocks, tables,
headings, HTML and link definitions stay as they are."""
import re
import sys

sys.dont_write_bytecode = True
from support import ROOT
from support.sources import project_files

WIDTH = 110
# tests/cluster/support/run_markdown.sh runs each line with four leading spaces. Markdown accepts less for a continuation.
INDENT_MAX = 3

FENCE = re.compile(r" *(```+(?=[^`]*$)|~~~+)")
# A line that ends with two spaces or a backslash has a hard break.
VERBATIM = re.compile(r"\s*$| {4}|\t| *(#+ |\||<[!/a-z]|\[[^\]]+\]: |[-=*_ ]+$)|.*(  |\\)$")
PREFIX = re.compile(r"( *(?:> ?)*)((?:[-+*]|\d+[.)]) +)?")
# A word is not broken: it includes whole code spans, targets of links and comments.
WORD = re.compile(r"(?:\\\S|(`+)(?!`).*?(?<!`)\1(?!`)|\]\([^)]*\)|<!--.*?-->|[^ ])+")
STARTS_BLOCK = re.compile(r"[-+*=_:]+$|\d+[.)]$|[#>|<]|```|~~~|\[[^\]]*\]:")


def unbreakable_parts(text):
    """Splits the text where a line may end. A word that would start a list, heading or the like stays with the one before it."""
    parts = []
    for word in (match[0] for match in WORD.finditer(text)):
        if parts and STARTS_BLOCK.match(word):
            parts[-1] += " " + word
        else:
            parts.append(word)
    return parts


def wrap_paragraph(lines):
    def content(line):
        return line[PREFIX.match(line).end():].strip()

    if all(len(line) <= WIDTH or len(unbreakable_parts(content(line))) == 1 for line in lines):
        return lines

    prefix = PREFIX.match(lines[0])
    indent = prefix[1] + " " * len(prefix[2] or "")
    if indent.isspace():
        indent = indent[:INDENT_MAX]

    first, *rest = unbreakable_parts(" ".join(map(content, lines)))
    wrapped = [prefix[0] + first]
    for part in rest:
        if len(wrapped[-1]) + 1 + len(part) <= WIDTH:
            wrapped[-1] += " " + part
        else:
            wrapped.append(indent + part)
    return wrapped


def wrap(text):
    output, paragraph = [], []
    block_end = None  # The pattern of the line that ends the current fenced block or comment.
    for line in text.split("\n"):
        fence, prefix = FENCE.match(line), PREFIX.match(line)
        is_prose = not (block_end or fence or VERBATIM.match(line) or prefix.end() == len(line))
        if paragraph and (not is_prose or prefix[2] or prefix[1].strip() != PREFIX.match(paragraph[0])[1].strip()):
            output += wrap_paragraph(paragraph)
            paragraph = []
        (paragraph if is_prose else output).append(line)

        if block_end:
            block_end = None if re.match(block_end, line) else block_end
        elif fence:
            block_end = rf" *{fence[1]}+ *$"
        elif re.match(r" *<!--(?!.*-->)", line):
            block_end = r".*-->"
    return "\n".join(output + wrap_paragraph(paragraph))


def check_examples():
    full = "x" * (WIDTH - 4)
    for text, expected in {
        f"{full} `a b` c\nd": f"{full}\n`a b` c d",
        f"{full} [a](b 'c')": f"{full}\n[a](b 'c')",
        f"- {full} a b\n- c": f"- {full} a\n  b\n- c",
        f"10. {full} a": f"10. {full}\n   a",
        f"> {full} a b": f"> {full} a\n> b",
        **{f"{full} abc {mark} d": f"{full}\nabc {mark} d" for mark in ("-", "1.", "#", ">", "|")},
    }.items():
        assert wrap(text) == expected == wrap(expected), wrap(text)

    for form in "    {}", "| {} |", "# {}", "[a]: {}", "<!--\n{}\n-->", "````\n```\n{}\n````", "`{}`":
        text = form.format(f"{full} {full}")
        assert wrap(text) == text, form


def main():
    check_examples()
    problems = []
    for path in (ROOT / file for file in project_files() if file.suffix == ".md"):
        text = path.read_text()
        if (wrapped := wrap(text)) == text:
            continue
        if "--write" in sys.argv:
            path.write_text(wrapped)
        else:
            problems.append(f"{path.relative_to(ROOT)} has prose that is wider than {WIDTH} columns; run ./run format")
    return "\n".join(problems) or 0


if __name__ == "__main__":
    sys.exit(main())
