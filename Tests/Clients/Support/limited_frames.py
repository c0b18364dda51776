# SPDX-License-Identifier: Apache-2.0
"""Sends one frame from a container's ethwe, for Tests/Clients/limited.

    limited_frames.py KIND SOURCE_MAC SOURCE DESTINATION_MAC DESTINATION

KIND is udp (to port 9), tagged (the same in a VLAN), arp (a reply), neighbour or router (their
advertisements). Each frame ends with the text "test-frame".
"""

import ipaddress
import socket
import struct
import sys

MARK = b"test-frame"


def checksum(data):
    data += bytes(len(data) % 2)
    return struct.pack("!H", -sum(struct.unpack(f"!{len(data) // 2}H", data)) % 65535 or 65535)


def packet(ends, protocol, before, after):
    """Returns the EtherType and an IP packet, whose checksum goes between `before` and `after`."""
    length = len(before) + 2 + len(after)
    body = before + checksum(ends + struct.pack("!2H", protocol, length) + before + after) + after
    if len(ends) == 32:
        return struct.pack("!HIHBB", 0x86DD, 6 << 28, length, protocol, 255) + ends + body
    header = struct.pack("!BBHIBB", 0x45, 0, 20 + length, 0, 64, protocol)
    return b"\x08\0" + header + checksum(header + ends) + ends + body


def main(kind, *words):
    sender, receiver = (bytes.fromhex(word.replace(":", "")) for word in words[::2])
    source, destination = (ipaddress.ip_address(word).packed for word in words[1::2])
    ends = source + destination
    udp = packet(ends, 17, struct.pack("!3H", 9, 9, 8 + len(MARK)), MARK)
    body = {
        "udp": udp,
        "tagged": b"\x81\0\0\7" + udp,
        "arp": b"\x08\6\0\1\x08\0\6\4\0\2" + sender + source + receiver + destination + MARK,
        "neighbour": packet(ends, 58, b"\x88\0", b"\x20\0\0\0" + source + b"\2\1" + sender) + MARK,
        "router": packet(ends, 58, b"\x86\0", struct.pack("!BBH8x", 64, 0, 1800)) + MARK,
    }[kind]
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as out:
        out.sendto(receiver + sender + body, ("ethwe", 0))


if __name__ == "__main__":
    main(*sys.argv[1:])
