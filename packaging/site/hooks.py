"""MkDocs hooks that make a site of pages that are written to be read in the repository.

The navigation comes from docs/README.md. Each linked file that is not a page of docs/, such as CONTRIBUTING.md or an example, becomes
a page under files/."""
import os
import pathlib
import re
import subprocess

from mkdocs.structure.files import File, InclusionLevel

ROOT = pathlib.Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
LINK_TARGET = re.compile(r"(?:(?<=\]\()|(?<=\]: ))[\w./-]+(?=[#)]|$)", re.M)
IMAGES = (".png", ".svg")
THEME_FILES = {"logo.svg": ROOT / "client/console/icon.svg", "site.css": ROOT / "packaging/site/site.css"}

# The first matching pattern gives a page its weight in the search. A page without a weight is not indexed.
SEARCH_WEIGHTS = (
    (r"how-to/|tutorials/|concepts|security|files/docker/README", 3),
    (r"internals/|architecture|reference/(disk-format|protocol)|files/CONTRIBUTING", 0.05),
    (r"decisions/|files/", None),
    (r"", 1),
)

sources = {}  # the file in the repository of each page in the site


def site_path(path):
    suffix = "" if path.suffix in (".md", *IMAGES) else ".md"
    if path.is_relative_to(DOCS) and not suffix:
        return str(path.relative_to(DOCS))
    return f"files/{path.relative_to(ROOT)}{suffix}"


def linked_file(page, target):
    """Returns the file that a link names, or None if there is none. MkDocs reports such a link."""
    path = (page.parent / target).resolve()
    return path if path.is_file() and path.is_relative_to(ROOT) else None


def page_content(path):
    if path.suffix in (".md", *IMAGES):
        return path.read_bytes()
    if path.parent == DOCS / "man":
        text = subprocess.check_output(["groff", "-man", "-Kutf8", "-Tutf8", "-P-cbou", path], text=True)
        return f"# {path.stem}({path.suffix[1:]})\n\n````text\n{text}\n````\n"
    return f"# {path.name}\n\n`{path.relative_to(ROOT)}`\n\n````{path.suffix[1:]}\n{path.read_text()}\n````\n"


def on_config(config):
    """Makes a tab of each section of the index, and a folder of each table row. A page belongs to the last line that links to it."""
    places, tab = {}, None
    for line in (DOCS / "README.md").read_text().splitlines():
        if line.startswith("## "):
            tab = line[3:]
            places.setdefault("README.md", (tab, None))
        if tab is None:
            continue
        folder = line.split("|")[1].strip() if line.startswith("|") else None
        for target in re.findall(r"\]\(([\w./-]+)\)", line):
            page = site_path((DOCS / target).resolve())
            places.pop(page, None)
            places[page] = tab, folder
    tabs = {}
    for page, (tab, folder) in places.items():
        tabs.setdefault(tab, {}).setdefault(folder, []).append(page)
    config.nav = [{tab: folders.pop(None, []) + [{name: pages} for name, pages in folders.items()]} for tab, folders in tabs.items()]


def on_files(files, config):
    for name, path in THEME_FILES.items():
        files.append(File.generated(config, name, content=path.read_bytes()))
    sources.clear()
    sources.update({file.src_uri: DOCS / file.src_uri for file in files.documentation_pages()})
    pending = list(sources.values())
    while pending:
        page = pending.pop()
        for target in LINK_TARGET.findall(page.read_text()):
            path = linked_file(page, target)
            if path and not files.get_file_from_path(site_path(path)):
                files.append(File.generated(config, site_path(path), content=page_content(path), inclusion=InclusionLevel.NOT_IN_NAV))
                sources[site_path(path)] = path
                if path.suffix == ".md":
                    pending.append(path)


def indent_lists(markdown):
    """Indents the content of list items by four spaces, and ends an item of several blocks with an empty line, as MkDocs requires."""
    lines, width, has_blocks, is_fenced = [], 0, False, False
    for line in markdown.split("\n"):
        is_fenced ^= line.startswith("```")
        if not line:
            has_blocks = True
        elif width and line.startswith(" " * width):
            line = "    " + line[width:]
        else:
            marker = None if is_fenced else re.match(r"(-|\d+\.) ", line)
            if marker and (has_blocks or not width):
                lines.append("")
            width, has_blocks = len(marker[0]) if marker else 0, False
        lines.append(line)
    return "\n".join(lines)


def on_page_markdown(markdown, page, **_):
    name = page.file.src_uri
    weight = next(weight for pattern, weight in SEARCH_WEIGHTS if re.match(pattern, name))
    page.meta["search"] = {"boost": weight} if weight else {"exclude": True}

    def relink(match):
        path = linked_file(sources[name], match[0])
        return os.path.relpath(site_path(path), os.path.dirname(name) or ".") if path else match[0]

    return indent_lists(LINK_TARGET.sub(relink, markdown)) if sources[name].suffix == ".md" else markdown


def on_page_content(html, page, **_):
    """Adds the logo to the home page. Removes the backslash that a table needs before a vertical bar, which MkDocs keeps in code."""
    if page.file.src_uri == "README.md":
        html = re.sub(r"<h1[^>]*>", r'\g<0><img src="logo.svg" alt="">', html, count=1)
    return re.sub(r"<td.*?</td>", lambda cell: cell[0].replace("\\|", "|"), html)
