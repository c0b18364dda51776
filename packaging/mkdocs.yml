# SPDX-License-Identifier: Apache-2.0
#
# The manual as a site. packaging/site adds the pages and their order.
site_name: Weft
site_description: One Ethernet network for the containers of many hosts
# Not every static server maps a folder to its index.html.
use_directory_urls: false
theme:
  name: material
  # The default fonts would be loaded from Google.
  font: false
  icon: {logo: material/lan}
  features: [navigation.top, search.highlight]
  palette: {primary: blue grey, accent: teal}
extra: {generator: false}
extra_css: [site.css]
plugins: [search]
markdown_extensions:
  - tables
  - pymdownx.superfences
  - toc:
      permalink: true
      # The same anchors as on GitHub.
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}
