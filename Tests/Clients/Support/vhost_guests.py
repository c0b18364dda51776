# SPDX-License-Identifier: Apache-2.0
"""Stands in for many QEMUs and their guests' drivers, on vhost-user sockets.

    vhost_guests.py answer FOLDER FIRST LAST    guests that answer ARP and ping until killed
    vhost_guests.py arrive FOLDER NUMBER        one that has just been migrated, and waits for 1 s
                                                before QEMU asks for its announcement
    vhost_guests.py FAULT FOLDER NUMBER         one that misbehaves until it is disconnected
    vhost_guests.py ping COUNT FIRST LAST       from a container: pings each guest COUNT times, one
                                                echo at a time, and fails if any is lost

Guest N has the socket FOLDER/N, the address 10.32.1.N and the MAC address 02:00:00:00:02:N. It has
1 + N % 3 queue pairs, which it uses in turn, and event indexes if N is odd. It listens if N is a
multiple of 4. It kicks only when asked to, and keeps its rings across connections.
"""

import mmap
import os
import random
import selectors
import socket
import struct
import sys
import threading
import time

# Virtio 1.2, sections 2.7 and 5.1: split rings, and a header of 12 bytes before each packet.
ENTRIES, BUFFER, HEADER = 256, 2048, 12
AVAILABLE, USED, BUFFERS = 4096, 8192, 12288
RING = BUFFERS + ENTRIES * BUFFER
MQ, EVENT_IDX, VERSION_1, RING_PACKED = 1 << 22, 1 << 29, 1 << 32, 1 << 34
# Requests of QEMU's "Vhost-user Protocol".
GET_FEATURES, SET_FEATURES, SET_OWNER, SET_MEM_TABLE, SEND_RARP = 1, 2, 3, 5, 19
SET_VRING_NUM, SET_VRING_ADDR, SET_VRING_BASE, SET_VRING_KICK, SET_VRING_CALL = 8, 9, 10, 12, 13
BASE = 1 << 30

selector = selectors.DefaultSelector()
barrier = threading.Lock()


class Ring:
    def __init__(self, guest, number):
        self.guest, self.number, self.start = guest, number, number * RING
        self.offered = self.taken = 0
        self.kick, self.call = os.eventfd(0), os.eventfd(0, os.EFD_NONBLOCK)
        # 16-bit ring indexes must be written atomically.
        words = memoryview(guest.memory).cast("H")
        self.available = words[(self.start + AVAILABLE) // 2 :]
        self.used = words[(self.start + USED) // 2 :]

    def announce(self):
        ask = self.guest.ask
        ask(SET_VRING_NUM, struct.pack("II", self.number, ENTRIES))
        ask(SET_VRING_BASE, struct.pack("II", self.number, self.used[1]))
        places = (BASE + self.start + offset for offset in (0, USED, AVAILABLE))
        ask(SET_VRING_ADDR, struct.pack("IIQQQQ", self.number, 0, *places, 0))
        ask(SET_VRING_CALL, struct.pack("Q", self.number), self.call)
        ask(SET_VRING_KICK, struct.pack("Q", self.number), self.kick)

    def offer(self, packet=None, address=None):
        entry = self.offered % ENTRIES
        start = self.start + BUFFERS + entry * BUFFER
        if packet:
            self.guest.memory[start : start + len(packet)] = packet
        descriptor = (address or start, len(packet), 0) if packet else (start, BUFFER, 2)
        struct.pack_into("QIHH", self.guest.memory, self.start + 16 * entry, *descriptor, 0)
        self.available[2 + entry] = entry
        before, self.offered = self.offered, (self.offered + 1) & 0xFFFF
        self.available[1] = self.offered
        # Taking a lock orders the store above before the load below.
        with barrier:
            uses_index = self.guest.features & EVENT_IDX
            is_asked = self.used[2 + 4 * ENTRIES] == before if uses_index else not self.used[0] & 1
        if is_asked:
            os.eventfd_write(self.kick, 1)

    def take(self):
        while True:
            self.available[2 + ENTRIES] = self.taken
            with barrier:
                if self.used[1] == self.taken:
                    return
            place = self.start + USED + 4 + self.taken % ENTRIES * 8
            entry, length = struct.unpack_from("II", self.guest.memory, place)
            start = self.start + BUFFERS + entry * BUFFER
            self.taken = (self.taken + 1) & 0xFFFF
            yield self.guest.memory[start + HEADER : start + length]


class Guest:
    def __init__(self, folder, number):
        self.path, self.pairs = f"{folder}/{number}", 1 + number % 3
        self.address, self.mac = bytes([10, 32, 1, number]), bytes([2, 0, 0, 0, 2, number])
        self.features = VERSION_1 | MQ | EVENT_IDX * (number % 2)
        self.file = os.memfd_create("guest")
        os.ftruncate(self.file, 2 * self.pairs * RING)
        self.memory = mmap.mmap(self.file, 0)
        self.rings = [Ring(self, ring) for ring in range(2 * self.pairs)]
        self.line = self.listener = None
        self.sent = 0
        for ring in self.rings[::2]:
            selector.register(ring.call, selectors.EVENT_READ, lambda ring=ring: self.receive(ring))
            for _ in range(ENTRIES):
                ring.offer()
        if number % 4 == 0:
            self.listener = socket.create_server(self.path, family=socket.AF_UNIX)
            self.listener.setblocking(False)

    def ask(self, request, body=b"", *descriptors):
        socket.send_fds(self.line, [struct.pack("III", request, 1, len(body)) + body], descriptors)

    def connect(self):
        if self.listener:
            self.line = self.listener.accept()[0]
        else:
            self.line = socket.socket(socket.AF_UNIX)
            self.line.connect(self.path)
        self.line.settimeout(60)

    def negotiate(self):
        self.ask(SET_OWNER)
        self.ask(GET_FEATURES)
        offered = struct.unpack("=12xQ", self.line.recv(20))[0]
        assert not offered & RING_PACKED, "packed rings cannot survive a reconnect"
        self.ask(SET_FEATURES, struct.pack("Q", self.features))
        self.ask(SET_MEM_TABLE, struct.pack("5Q", 1, 0, len(self.memory), BASE, 0), self.file)

    def start(self):
        self.negotiate()
        for ring in self.rings:
            ring.announce()
        # The reply shows that the earlier requests have been handled.
        self.ask(GET_FEATURES)
        struct.unpack("=12xQ", self.line.recv(20))

    def try_to_start(self):
        try:
            self.connect()
            self.start()
            selector.register(self.line, selectors.EVENT_READ, self.hang_up)
        except (OSError, struct.error):
            self.line = None

    def hang_up(self):
        selector.unregister(self.line)
        self.line = None

    def receive(self, ring):
        os.eventfd_read(ring.call)
        for frame in ring.take():
            ring.offer()
            if reply := self.reply_to(frame):
                self.sent += 1
                outward = self.rings[2 * (self.sent % self.pairs) + 1]
                outward.offer(bytes(HEADER) + frame[6:12] + self.mac + reply)

    def reply_to(self, frame):
        if frame[12:14] == b"\x08\x06" and frame[21] == 1 and frame[38:42] == self.address:
            if frame[28:32] != self.address:
                return frame[12:21] + b"\2" + self.mac + self.address + frame[22:32]
        is_icmp = frame[12:14] == b"\x08\x00" and frame[23] == 1
        if is_icmp and frame[30:35] == self.address + b"\x08":
            checksum = struct.unpack_from("!H", frame, 36)[0] + 0x800
            echo = struct.pack("!HH", 0, (checksum & 0xFFFF) + (checksum >> 16))
            return frame[12:26] + self.address + frame[26:30] + echo + frame[38:]
        return None


def answer(guests):
    next_attempt = 0
    while True:
        waiting = [guest for guest in guests if not guest.line]
        if waiting and time.monotonic() >= next_attempt:
            for guest in waiting:
                guest.try_to_start()
            next_attempt = time.monotonic() + 0.1
        for key, _ in selector.select(0.1 if waiting else None):
            key.data()


def arrive(guest):
    guest.connect()
    guest.start()
    time.sleep(1)
    guest.ask(SEND_RARP, guest.mac + bytes(2))
    while True:
        for key, _ in selector.select():
            key.data()


def misbehave(guest, fault):
    guest.connect()
    packet = bytes(HEADER) + b"\xff" * 6 + guest.mac + bytes(48)
    if fault == "stall":
        guest.line.send(struct.pack("III", SET_FEATURES, 1, 8))
        print("stalled", flush=True)
    elif fault == "unshared":
        guest.ask(SET_FEATURES, struct.pack("Q", 1 << 32))
    elif fault == "deaf":
        for _ in range(100_000):
            guest.ask(GET_FEATURES)
    elif fault == "long":
        guest.line.send(struct.pack("III", SET_FEATURES, 1, 1 << 20))
    elif fault == "unknown":
        guest.ask(999)
    elif fault == "sizeless":
        guest.negotiate()
        guest.ask(SET_VRING_ADDR, struct.pack("IIQQQQ", 1, 0, BASE, BASE, BASE, 0))
    elif fault == "greedy":
        for ring in range(5):
            guest.ask(SET_VRING_NUM, struct.pack("II", ring, 32768))
    elif fault == "pipe":
        guest.ask(SET_VRING_CALL, struct.pack("Q", 0), os.pipe()[1])
    elif fault == "descriptor":
        guest.start()
        guest.rings[1].offer(packet, address=1 << 40)
    elif fault == "shrink":
        guest.start()
        time.sleep(0.2)
        os.ftruncate(guest.file, 0)
        os.eventfd_write(guest.rings[1].kick, 1)
    elif fault == "remap":
        guest.start()
        # A table of another size is mapped anew, while the worker reads the rings.
        for turn in range(500):
            size = len(guest.memory) - turn % 2 * 4096
            guest.ask(SET_MEM_TABLE, struct.pack("5Q", 1, 0, size, BASE, 0), guest.file)
            guest.rings[1].offer(packet)
            guest.ask(GET_FEATURES)
            guest.line.recv(20)
        guest.ask(998)
    elif fault == "unmappable":
        guest.start()
        guest.rings[1].offer(packet)
        # With the flag that asks for a reply, the library keeps the connection after a failure.
        table = struct.pack("=III5Q", SET_MEM_TABLE, 9, 40, 1, 0, 4096, BASE, 0)
        socket.send_fds(guest.line, [table], [os.pipe()[0]])
        guest.rings[1].announce()
        guest.rings[1].offer(packet)
    elif fault == "empty":
        guest.file = os.memfd_create("empty")
        guest.start()
    else:
        sys.exit(f"unknown fault {fault}")
    while guest.line.recv(4096):
        pass


def ping(count, numbers):
    """Pauses at random, so that some echoes find the worker just as it goes to sleep."""
    line = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_ICMP)
    line.settimeout(30)
    draw = random.Random(os.environ["WEFT_SEED"])
    for number in numbers:
        for sequence in range(count):
            echo = struct.pack("!HHHH", 0x800, 0xF7FF - number - sequence, number, sequence)
            line.sendto(echo, (f"10.32.1.{number}", 0))
            try:
                while line.recv(100)[24:] != echo[4:]:
                    pass
            except TimeoutError:
                sys.exit(f"guest {number} does not answer echo {sequence}")
            time.sleep(draw.choice([0, draw.uniform(0, 0.001)]))


mode, folder, *numbers = sys.argv[1:]
if mode == "ping":
    ping(int(sys.argv[2]), range(int(numbers[0]), int(numbers[1]) + 1))
elif mode == "answer":
    answer([Guest(folder, number) for number in range(int(numbers[0]), int(numbers[1]) + 1)])
elif mode == "arrive":
    arrive(Guest(folder, int(numbers[0])))
else:
    try:
        misbehave(Guest(folder, int(numbers[0])), mode)
    except (ConnectionError, struct.error):
        pass
