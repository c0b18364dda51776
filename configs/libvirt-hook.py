#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A hook of libvirt that attaches a domain to Weft while it runs, also across a live migration.

    install -D libvirt-hook.py /etc/libvirt/hooks/qemu.d/weft && systemctl restart libvirtd

It attaches the first vhostuser interface of each domain that has an address in its metadata, and
gives the port the domain's name. See docs/how-to/dpdk.md.
"""

import subprocess
import sys
from xml.etree import ElementTree

name, operation = sys.argv[1:3]
if operation not in ("prepare", "release"):
    sys.exit()
domain = ElementTree.parse(sys.stdin)
address = domain.findtext("metadata/{urn:weft}address")
if address is None:
    sys.exit()
interface = domain.find("devices/interface[@type='vhostuser']")
if interface is None:
    sys.exit(f"{name} has an address for Weft, but no interface of the type vhostuser")

source = interface.find("source")
port = ["--vhost-socket", source.get("path")]
if operation == "release":
    sys.exit(subprocess.call(["weft", "detach", *port]))
if source.get("mode") == "server":
    port += ["--vhost-options", "client=1"]
identity = ["--name", name, "--mac", interface.find("mac").get("address")]
sys.exit(subprocess.call(["weft", "attach", *port, *identity, "--isolation", address.strip()]))
