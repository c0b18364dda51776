# SPDX-License-Identifier: Apache-2.0
"""The programs of the part `floods` of Tests/Clients/accidents.

    flood.py flood multicast|broadcast|unicast INTERFACE SECONDS
    flood.py connect ADDRESS SECONDS       prints the numbers of late and of all connections
"""

import socket
import sys
import time

DESTINATIONS = {"multicast": "01005e010203", "broadcast": "ffffffffffff", "unicast": "02aabbccddee"}


def flood(kind, interface, seconds):
    out = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
    out.bind((interface, 0))
    # A datagram from the container's own address, so that isolation lets it pass.
    route = socket.socket(type=socket.SOCK_DGRAM)
    route.connect(("10.32.0.1", 9))
    packet = bytes.fromhex("4500 0080 0000 0000 0111 0000")
    packet += socket.inet_aton(route.getsockname()[0])
    packet += socket.inet_aton("239.1.2.3" if kind == "multicast" else "10.39.255.255")
    packet += bytes.fromhex("14e9 14e9 006c 0000") + bytes(100)
    frame = bytes.fromhex(DESTINATIONS[kind]) + out.getsockname()[4] + b"\x08\0" + packet
    end = time.monotonic() + float(seconds)
    while time.monotonic() < end:
        for _ in range(1000):
            try:
                out.send(frame)
            except OSError:
                pass


def connect(address, seconds):
    end, count, late = time.monotonic() + float(seconds), 0, 0
    while time.monotonic() < end:
        count += 1
        try:
            # Less than TCP waits to repeat a SYN.
            socket.create_connection((address, 80), 0.9).close()
        except OSError:
            late += 1
        time.sleep(0.05)
    sys.stdout.write(f"{late} {count}\n")


{"flood": flood, "connect": connect}[sys.argv[1]](*sys.argv[2:])
