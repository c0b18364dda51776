# SPDX-License-Identifier: Apache-2.0
"""Sends numbered UDP datagrams from one network namespace to another, and says what has arrived.

The receiving socket holds them all and is read afterwards, so a slow reader loses nothing.
"""
import argparse
import ctypes
import itertools
import os
import random
import signal
import socket
import struct
import sys
import time

CLONE_NEWNET, SO_RCVBUFFORCE, UDP_SEGMENT = 0x40000000, 33, 103
HEADER = struct.Struct("!HIB")  # flow, number, TOS
SHORT, LONG = 40, 1200
FLOWS_PER_SENDER = 400
CORES = sorted(os.sched_getaffinity(0))


# A pattern yields (flow, length, seconds of pause afterwards). A multiple of LONG is a GSO packet.
def changing(draw):
    """A few flows burst among the single datagrams of all others, trickle, and pause."""
    others = itertools.cycle(range(FLOWS_PER_SENDER))
    for _ in range(12):
        full = draw.sample(range(8), draw.randint(1, 3))
        lengths = draw.choice([[SHORT], [LONG], [SHORT, LONG], [SHORT, LONG]])
        for index in range(draw.randint(200, 500)):
            yield draw.choice(full) if index % 4 else next(others), draw.choice(lengths), 0
        for pause in [0.0002] * 20 + [draw.uniform(0.02, 0.12)]:
            yield draw.choice(full), draw.choice([SHORT, LONG]), pause


def mebibyte(_):
    return [(0, LONG, 0)] * (2**20 // LONG + 1)


def batches(_):
    """60 flows take turns in batches, with 372,000 bytes in all."""
    for length in [SHORT, LONG] * 5:
        for flow in range(60):
            yield flow, length, 0.01 if flow == 59 else 0


def calls(_):
    return [(0, 160, 0.01)] * 100


def bursts(draw):
    """64 flows send bursts of mixed lengths, four flows at a time, for about 5 s."""
    for _ in range(600):
        flows = draw.sample(range(64), 4)
        for index in range(64):
            yield draw.choice(flows), draw.choice([SHORT, LONG]), 0.008 if index == 63 else 0


def mixed(draw):
    """16 flows alternate between the sparse queue and, by GSO packets, the bulk queue, for 2 s."""
    for _ in range(200):
        flows = draw.sample(range(16), 2)
        for _ in range(11):
            length = draw.choice([SHORT, SHORT, SHORT, LONG, LONG, 2 * LONG, 18 * LONG])
            yield draw.choice(flows), length, draw.choice([0, 0, 0, 0.00002])
        yield flows[0], SHORT, 0.008


PATTERNS = {
    pattern.__name__: pattern for pattern in (changing, mebibyte, batches, calls, bursts, mixed)
}


def datagrams_in(length):
    return max(1, length // LONG)


def enter(path):
    with open(path) as namespace:
        if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), CLONE_NEWNET):
            sys.exit(f"cannot enter {path}: {os.strerror(ctypes.get_errno())}")


def send(sender, plan, target, classes):
    sockets = {flow: socket.socket(type=socket.SOCK_DGRAM) for flow in {step[0] for step in plan}}
    for flow, one in sockets.items():
        one.setsockopt(socket.IPPROTO_IP, socket.IP_TOS, classes[flow % len(classes)])
        one.setsockopt(socket.IPPROTO_UDP, UDP_SEGMENT, LONG)
        one.connect(target)
    os.sched_setaffinity(0, {CORES[sender % len(CORES)]})
    numbers = itertools.count()
    for flow, length, pause in plan:
        name, tos = sender * FLOWS_PER_SENDER + flow, classes[flow % len(classes)]
        headers = [HEADER.pack(name, next(numbers), tos) for _ in range(datagrams_in(length))]
        sockets[flow].send(b"".join(header.ljust(min(length, LONG)) for header in headers))
        if pause:
            time.sleep(pause)


def flood(target):
    """Sends 100 Mbit/s in GSO batches until the process is ended."""
    one = socket.socket(type=socket.SOCK_DGRAM)
    one.setsockopt(socket.IPPROTO_UDP, UDP_SEGMENT, LONG)
    batch, begin = bytes(32 * LONG), time.monotonic()
    for count in itertools.count(1):
        one.sendto(batch, target)
        time.sleep(max(0, begin + count * len(batch) * 8 / 100e6 - time.monotonic()))


def stall(process):
    time.sleep(0.3)
    os.kill(process, signal.SIGSTOP)
    try:
        time.sleep(0.2)
    finally:
        os.kill(process, signal.SIGCONT)


def report(receiver, count):
    latest, classes, received, late = {}, set(), 0, 0
    receiver.settimeout(5)
    while received < count:
        try:
            data, notes, _, _ = receiver.recvmsg(HEADER.size, 64)
        except TimeoutError:
            break
        flow, number, tos = HEADER.unpack(data)
        received += 1
        late += number <= latest.get(flow, -1)
        latest[flow] = max(number, latest.get(flow, -1))
        classes.add((tos, notes[0][2][0]))
    print(
        f"{count - received} lost and {late} out of order of {count} in {len(latest)} flows; TOS",
        ", ".join(f"{sent} as {arrived}" for sent, arrived in sorted(classes)),
    )


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("source", help="the path of the sender's namespace")
    parser.add_argument("destination", help="the path of the receiver's namespace")
    parser.add_argument("address", help="the receiver's address")
    parser.add_argument("pattern", choices=[*PATTERNS, "flood"])
    parser.add_argument("--senders", type=int, default=1, help="processes, each on its own core")
    parser.add_argument("--tos", type=int, nargs="+", default=[0], help="flows take these in turn")
    parser.add_argument("--stall", type=int, metavar="PID", help="stop this process for 200 ms")
    options = parser.parse_args()

    enter(options.destination)
    receiver = socket.socket(type=socket.SOCK_DGRAM)
    receiver.bind((options.address, 0))
    enter(options.source)
    if options.pattern == "flood":
        flood(receiver.getsockname())
    receiver.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 2**28)
    receiver.setsockopt(socket.IPPROTO_IP, socket.IP_RECVTOS, 1)
    draw = random.Random(os.environ["WEFT_SEED"])
    plans = [list(PATTERNS[options.pattern](draw)) for _ in range(options.senders)]
    for sender, plan in enumerate(plans):
        if os.fork() == 0:
            return send(sender, plan, receiver.getsockname(), options.tos)
    if options.stall:
        stall(options.stall)
    if any([os.wait()[1] for _ in plans]):
        sys.exit("a sender has failed")
    report(receiver, sum(datagrams_in(length) for plan in plans for _, length, _ in plan))


if __name__ == "__main__":
    main()
