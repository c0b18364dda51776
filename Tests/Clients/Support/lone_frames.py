# SPDX-License-Identifier: Apache-2.0
"""Sends lone datagrams to sleeping workers, and fails if one does not wake them.

Each round begins when all workers sleep, and nothing else is sent until its datagrams have arrived,
so no later frame makes up for a lost wakeup. In a round of two, the second datagram comes from
another core, at a random time until the workers sleep again.

No time limit tells a lost wakeup from a stall of the machine, but the scheduler does: a thread that
was woken is runnable, however long it waits for a core. A wakeup is lost if a datagram is missing
while all cores run and all threads of the daemons sleep.
"""
import argparse
import os
import random
import select
import socket
import subprocess
import sys
import time
from pathlib import Path

from numbered_datagrams import CORES, LONG, SHORT, UDP_SEGMENT, datagrams_in, enter

PATIENCE = 30
# A worker may nap for a fraction of a millisecond before it looks at its queues.
LOOK_SECONDS, LOOK_COUNT = 0.002, 5


class Thread:
    def __init__(self, folder):
        self.folder = folder
        self.stat = os.open(folder / "stat", os.O_RDONLY)

    def is_asleep(self):
        return b") S " in os.pread(self.stat, 64, 0)

    def sleep_count(self):
        words = (self.folder / "status").read_text().split()
        return int(words[words.index("voluntary_ctxt_switches:") + 1])


class Daemons:
    def __init__(self, processes):
        self.folders = [Path(f"/proc/{process}/task") for process in processes]
        self.workers = [
            Thread(path.parent) for path in self.files("comm") if "weft-worker" in path.read_text()
        ]
        if len(self.workers) < len(processes):
            sys.exit("a daemon has no worker")

    def files(self, name):
        return [path for folder in self.folders for path in folder.glob(f"*/{name}")]

    def await_sleep(self):
        end = time.monotonic() + PATIENCE
        while not all(worker.is_asleep() for worker in self.workers):
            if time.monotonic() > end:
                sys.exit("a worker does not sleep")
            os.sched_yield()

    def are_idle(self):
        """Visits each core first, since a stalled core may hold a frame or a timer."""
        home = os.sched_getaffinity(0)
        for cores in [{core} for core in CORES] + [home]:
            os.sched_setaffinity(0, cores)
        try:
            return all(") S " in path.read_text() for path in self.files("stat"))
        except (FileNotFoundError, ProcessLookupError):
            return False


def await_datagram(receiver, daemons):
    """Returns whether the datagram's wakeup was lost."""
    idle_looks, most, end = 0, 0, time.monotonic() + PATIENCE
    while not select.select([receiver], [], [], LOOK_SECONDS)[0]:
        if time.monotonic() > end:
            sys.exit("a datagram is lost")
        most = max(most, idle_looks)
        idle_looks = idle_looks + 1 if daemons.are_idle() else 0
    receiver.recv(1)
    return most >= LOOK_COUNT


def socket_sender(target, length):
    one = socket.socket(type=socket.SOCK_DGRAM)
    one.setsockopt(socket.IPPROTO_UDP, UDP_SEGMENT, LONG)
    one.connect(target)
    return lambda: one.send(bytes(length))


def ask(requests, answers):
    os.write(requests, b".")
    if not os.read(answers, 1):
        sys.exit("a sender has ended")


def client_sender(command):
    client = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    return lambda: ask(client.stdin.fileno(), client.stdout.fileno())


def spin_until(moment):
    while time.monotonic() < moment:
        pass


class SecondSender:
    """A process that sends one datagram at a given time, from a given core."""

    def __init__(self, send):
        self.channel, far_end = socket.socketpair(type=socket.SOCK_SEQPACKET)
        self.process = os.fork()
        if self.process == 0:
            self.channel.close()
            while request := far_end.recv(64):
                spin_until(float(request))
                send()
                far_end.send(b".")
            os._exit(0)
        far_end.close()

    def send_beside(self, send, offset):
        """The two datagrams are `offset` seconds apart, in either order."""
        start = time.monotonic() + 0.00005
        self.channel.send(str(start + max(0, offset)).encode())
        spin_until(start + max(0, -offset))
        send()
        if not self.channel.recv(1):
            sys.exit("the second sender has ended")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("source", help="the path of the sender's namespace")
    parser.add_argument("destination", help="the path of the receiver's namespace")
    parser.add_argument("address", help="the receiver's address")
    parser.add_argument("--count", type=int, required=True, help="rounds of one datagram")
    parser.add_argument("--daemons", type=int, nargs="+", required=True, metavar="PID")
    parser.add_argument("--length", type=int, default=SHORT, help="a GSO packet if over 1,200")
    parser.add_argument("--client", nargs="+", help="the command `client_pairs lone` sends instead")
    options = parser.parse_args()

    enter(options.destination)
    receiver = socket.socket(type=socket.SOCK_DGRAM)
    receiver.bind((options.address, 9))
    enter(options.source)
    if options.client:
        send = other_send = client_sender(options.client)
    else:
        send, other_send = [socket_sender((options.address, 9), options.length) for _ in range(2)]
    second, daemons = SecondSender(other_send), Daemons(options.daemons)
    draw = random.Random(os.environ["WEFT_SEED"])
    lost, sleeps = 0, [worker.sleep_count() for worker in daemons.workers]

    def finish_round(packet_count):
        count = packet_count * datagrams_in(options.length)
        is_lost = any([await_datagram(receiver, daemons) for _ in range(count)])
        daemons.await_sleep()
        return is_lost

    # Each sender is on a worker's core in one half, and on another core in the other half.
    for own, other in (CORES[0], CORES[-1]), (CORES[-1], CORES[0]):
        os.sched_setaffinity(0, {own})
        os.sched_setaffinity(second.process, {other})
        daemons.await_sleep()
        durations = []
        for _ in range(options.count // 2):
            begin = time.monotonic()
            send()
            lost += finish_round(1)
            durations.append(time.monotonic() - begin)
        usual = sorted(durations)[len(durations) // 2]
        for _ in range(options.count // 4):
            second.send_beside(send, draw.uniform(-usual, usual))
            lost += finish_round(2)
    fewest = min(worker.sleep_count() - before for worker, before in zip(daemons.workers, sleeps))
    print(
        f"{lost} wakeups lost of {options.count} lone frames and {options.count // 2} pairs;",
        f"each worker slept at least {fewest} times",
    )
    sys.exit(lost > 0 or fewest < options.count)


main()
