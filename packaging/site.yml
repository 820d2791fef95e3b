# Settings of the documentation's site, which packaging/site.py builds. The list of pages is docs/README.md.
site_name: pyconsul
site_description: Service discovery, health checks, DNS and a consistent KV store, compatible with Consul
docs_dir: pages
site_dir: site

theme:
  font: false # the reader's own fonts: nothing is loaded from other hosts
  icon:
    logo: lucide/server
  features:
    - content.code.copy
    - navigation.footer
    - navigation.tabs
    - navigation.top
    - search.highlight
    - toc.follow
  palette:
    - media: "(prefers-color-scheme)"
      toggle: { icon: lucide/sun-moon, name: Light }
    - media: "(prefers-color-scheme: light)"
      scheme: default
      toggle: { icon: lucide/sun, name: Dark }
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      toggle: { icon: lucide/moon, name: As the system }

extra_css: [packaging/site.css]

plugins: [search, offline]

markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - toc: { permalink: true }
