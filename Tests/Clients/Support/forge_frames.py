# SPDX-License-Identifier: Apache-2.0
"""Sends a UDP datagram to a container, in unencrypted mesh packets with any source address.

    forge_frames.py SOURCE DESTINATION TEXT SENDER RECEIVER

One packet is VXLAN and one sleeve (docs/internals/wire.md), and the datagram is a line like
"vxlan TEXT" to port 80. SENDER and RECEIVER are "PEER_NAME,SHORT_ID,MAC,ADDRESS", with the
addresses of a container.
"""

import ipaddress
import socket
import struct
import sys


def checksum(data):
    padded = data + bytes(len(data) % 2)
    return struct.pack("!H", -sum(struct.unpack(f"!{len(padded) // 2}H", padded)) % 65535 or 65535)


def udp_packet(source, destination, port, payload):
    ends = ipaddress.ip_address(source).packed + ipaddress.ip_address(destination).packed
    length = 8 + len(payload)
    ports = struct.pack("!3H", port, port, length)
    datagram = ports + checksum(ends + struct.pack("!2H", 17, length) + ports + payload) + payload
    if len(ends) == 32:
        return struct.pack("!IHBB", 6 << 28, length, 17, 64) + ends + datagram
    header = struct.pack("!BBHIBB", 0x45, 0, 20 + length, 0, 64, 17)
    return header + checksum(header + ends) + ends + datagram


def octets(text):
    return bytes.fromhex(text.replace(":", ""))


def main(source, destination, text, *ends):
    names, numbers, macs, addresses = zip(*(end.split(",") for end in ends))
    family = socket.AF_INET6 if ":" in source else socket.AF_INET
    out = socket.socket(family, socket.SOCK_RAW, socket.IPPROTO_RAW)
    out.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
    for overlay, port in ("vxlan", 6784), ("sleeve", 6783):
        frame = octets(macs[1] + macs[0] + "0800")
        frame += udp_packet(*addresses, 80, f"{overlay} {text}\n".encode())
        if overlay == "vxlan":
            header = struct.pack("!II", 8 << 24, (int(numbers[1]) << 12 | int(numbers[0])) << 8)
        else:
            header = octets(names[0] + names[0] + names[1]) + struct.pack("!H", len(frame))
        out.sendto(udp_packet(source, destination, port, header + frame), (destination, 0))


main(*sys.argv[1:])
