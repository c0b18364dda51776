# SPDX-License-Identifier: Apache-2.0
"""Shows how a flood and later calls share a worker's sparse queue, which the worker reads first.

    sparse_share.py PID FLOODER CALLER RECEIVER ADDRESS

Sends both while the daemon PID is stopped. FLOODER, CALLER and RECEIVER are paths of namespaces.
Prints the runs in which the datagrams arrive, like "flood 24, calls 10, flood 976".
"""
import itertools
import os
import signal
import socket
import sys
import time
from pathlib import Path

from numbered_datagrams import SO_RCVBUFFORCE, enter

FLOOD_COUNT, CALL_COUNT, PATIENCE = 1000, 10, 20


def stop(process):
    os.kill(process, signal.SIGSTOP)
    end, threads = time.monotonic() + PATIENCE, Path(f"/proc/{process}/task")
    while not all(") T " in path.read_text() for path in threads.glob("*/stat")):
        if time.monotonic() > end:
            sys.exit("the daemon does not stop")


def send(namespace, text, count, target):
    """Each datagram is a new flow, and therefore sparse."""
    enter(namespace)
    for _ in range(count):
        with socket.socket(type=socket.SOCK_DGRAM) as one:
            one.sendto(text, target)


def main(process, flooder, caller, destination, address):
    enter(destination)
    receiver = socket.socket(type=socket.SOCK_DGRAM)
    receiver.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 2**26)
    receiver.bind((address, 0))
    receiver.settimeout(PATIENCE)
    try:
        stop(int(process))
        send(flooder, b"flood", FLOOD_COUNT, receiver.getsockname())
        send(caller, b"calls", CALL_COUNT, receiver.getsockname())
    finally:
        os.kill(int(process), signal.SIGCONT)
    arrived = [receiver.recv(8).decode() for _ in range(FLOOD_COUNT + CALL_COUNT)]
    print(", ".join(f"{text} {len(list(run))}" for text, run in itertools.groupby(arrived)))


main(*sys.argv[1:])
