# The site of ./run docs. hooks.py adds the navigation, which it reads from docs/README.md.
site_name: Flotilla
docs_dir: ../../docs
site_dir: ../../build/site
use_directory_urls: false # so that the pages also open without a server
strict: true
hooks: [hooks.py]
extra_css: [site.css]
not_in_nav: /decisions/
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn
theme:
  name: material
  logo: logo.svg
  favicon: logo.svg
  font: false # The default font comes from another host.
  features: [content.code.copy, navigation.footer, navigation.tabs, search.highlight, toc.integrate]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default}
    - {media: "(prefers-color-scheme: dark)", scheme: slate}
markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - sane_lists
  - toc:
      permalink: true
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}} # GitHub's anchors
