#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
#
# Follows all links of a site from its first page, and prints the number of pages. Fails for a
# missing file or anchor, and for a picture, script or style from another server, which it does not
# contact.
#
#     site_links.py URL

import sys
from html.parser import HTMLParser
from urllib.parse import unquote, urldefrag, urljoin, urlsplit
from urllib.request import ProxyHandler, build_opener


class Page(HTMLParser):
    def __init__(self, url):
        super().__init__()
        self.url, self.anchors, self.links = url, {""}, set()

    def handle_starttag(self, tag, attributes):
        attributes = dict(attributes)
        self.anchors.add(attributes.get("id"))
        link = urljoin(self.url, attributes.get("href") or attributes.get("src") or "")
        if urlsplit(link).netloc == urlsplit(self.url).netloc:
            self.links.add(urldefrag(link))
        elif tag != "a":
            faults.append(f"{self.url} loads {link}")


def load(url):
    page = Page(url)
    try:
        with build_opener(ProxyHandler({})).open(url) as answer:
            if answer.headers.get_content_type() == "text/html":
                page.feed(answer.read().decode())
    except OSError as error:
        faults.append(f"{url}: {error}")
    return page


faults = []
queue = [load(sys.argv[1])]
pages = {sys.argv[1]: queue[0]}
for page in queue:
    for url, anchor in sorted(page.links):
        if url not in pages:
            pages[url] = load(url)
            queue.append(pages[url])
        if unquote(anchor) not in pages[url].anchors:
            faults.append(f"{page.url} links to the missing {url}#{anchor}")
if faults:
    sys.exit("\n".join(faults))
print(sum(url.endswith(".html") for url in pages))
