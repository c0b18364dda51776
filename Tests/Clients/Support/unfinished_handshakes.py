# SPDX-License-Identifier: Apache-2.0
"""Begins over 1,000 handshakes a second with the test's first host, and finishes none.

Runs for at least the given seconds and until the given file exists, but for at most two minutes.
Prints how many handshakes it began, and in how many seconds.
"""
import collections
import contextlib
import os
import random
import socket
import sys
import time

HOST = ("192.0.2.1", 6783)
RATE = 1100  # A loaded host drops a few SYNs.
OPENING = b"weave\x03\x03\x00" + (32).to_bytes(4, "big")


def main():
    random.seed(os.environ["WEFT_SEED"])
    count_min, stop_file = int(sys.argv[1]) * RATE, sys.argv[2]
    start, count = time.monotonic(), 0
    held = collections.deque()
    while count < 120 * RATE and (count < count_min or not os.path.exists(stop_file)):
        time.sleep(max(0, start + count / RATE - time.monotonic()))
        connection = socket.socket()
        connection.setblocking(False)
        connection.bind((f"198.18.{1 + count % 2}.{1 + count // 2 % 128}", 0))
        connection.connect_ex(HOST)
        with contextlib.suppress(OSError):
            connection.send(OPENING + random.randbytes(32))
        held.append(connection)
        if len(held) > 900:
            held.popleft().close()
        count += 1
    print(f"{count} handshakes in {time.monotonic() - start:.1f} s")


main()
