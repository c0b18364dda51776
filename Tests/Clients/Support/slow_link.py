# SPDX-License-Identifier: Apache-2.0
"""Joins two interfaces by a link of 100 Mbit/s with a round trip of 20 ms, which drops UDP and ESP.

Usage: slow_link.py INTERFACE INTERFACE LOSS_PERCENT [ROUND_TRIP_MS]. Not every kernel has netem.
"""

import collections
import os
import random
import socket
import sys
import time

BYTES_PER_SECOND = 100e6 / 8
DELAY = float(sys.argv[4]) / 2000 if sys.argv[4:] else 0.010
QUEUE_DELAY_MAX = 0.020
ETH_P_ALL, SO_RCVBUFFORCE = 3, 33
random.seed(os.environ["WEFT_SEED"])


def open_port(name):
    port = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
    port.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 8 << 20)
    port.bind((name, ETH_P_ALL))
    return port


class Direction:
    def __init__(self, source, sink, loss):
        self.source, self.sink, self.loss = source, sink, loss
        self.in_flight = collections.deque()
        self.idle_at = 0

    def advance(self, now):
        while self.in_flight and self.in_flight[0][0] <= now:
            self.sink.send(self.in_flight.popleft()[1])
        try:
            while True:
                self.admit(self.source.recv(2048, socket.MSG_DONTWAIT), now)
        except BlockingIOError:
            pass

    def admit(self, frame, now):
        is_blocked = frame[12:14] == b"\x08\x00" and frame[23] in (17, 50)
        if is_blocked or random.random() < self.loss or self.idle_at > now + QUEUE_DELAY_MAX:
            return
        self.idle_at = max(self.idle_at, now) + len(frame) / BYTES_PER_SECOND
        self.in_flight.append((self.idle_at + DELAY, frame))


def main():
    one, other, loss = open_port(sys.argv[1]), open_port(sys.argv[2]), float(sys.argv[3]) / 100
    directions = Direction(one, other, loss), Direction(other, one, loss)
    while True:
        for direction in directions:
            direction.advance(time.monotonic())
        time.sleep(0.0005)


main()
