# SPDX-License-Identifier: Apache-2.0
"""Stands in for QEMU and a guest's driver: joins a tap to a back end of vhost-user.

    vhost_guest.py SOCKET TAP offloads|plain

The kernel behind the tap is the guest's, with TSO in both directions if offloads are asked for.
Tests/VirtualMachine has a real guest. SIGUSR1 sends a packet that is longer than any frame. At
SIGTERM it prints how many GSO packets went each way, and how many came with a wrong sum.
"""

import fcntl
import mmap
import os
import select
import signal
import socket
import struct
import sys

# Virtio 1.2, sections 2.7 and 5.1: split rings, and a header of 12 bytes before each packet.
ENTRIES, BUFFER, HEADER, RINGS = 64, 1 << 17, 12, 3 * 4096
VERSION_1, CSUM, GUEST_CSUM, GUEST_TSO, HOST_TSO = 1 << 32, 1, 2, 3 << 7, 3 << 11
# Requests of QEMU's "Vhost-user Protocol".
GET_FEATURES, SET_FEATURES, SET_OWNER, SET_MEM_TABLE = 1, 2, 3, 5
SET_VRING_NUM, SET_VRING_ADDR, SET_VRING_BASE, SET_VRING_KICK, SET_VRING_CALL = 8, 9, 10, 12, 13
TUNSETIFF, TUNSETOFFLOAD, TUNSETVNETHDRSZ = 0x400454CA, 0x400454D0, 0x400454D8
BASE = 1 << 30

path, name, kind = sys.argv[1:]
size = 2 * (RINGS + ENTRIES * BUFFER)
file = os.memfd_create("guest")
os.ftruncate(file, size)
memory = mmap.mmap(file, size)
backend = socket.socket(socket.AF_UNIX)
backend.connect(path)


def ask(request, body=b"", *descriptors):
    socket.send_fds(backend, [struct.pack("III", request, 1, len(body)) + body], descriptors)


class Ring:
    def __init__(self, number):
        self.table = number * size // 2
        self.available, self.used = self.table + 4096, self.table + 8192
        self.offered = self.taken = 0
        self.call = os.eventfd(0, os.EFD_NONBLOCK)
        self.kick = os.eventfd(0)
        # 16-bit ring indexes must be written atomically.
        self.words = memoryview(memory).cast("H")
        ask(SET_VRING_NUM, struct.pack("II", number, ENTRIES))
        ask(SET_VRING_BASE, struct.pack("II", number, 0))
        places = (BASE + self.table, BASE + self.used, BASE + self.available)
        ask(SET_VRING_ADDR, struct.pack("IIQQQQ", number, 0, *places, 0))
        ask(SET_VRING_CALL, struct.pack("Q", number), self.call)
        ask(SET_VRING_KICK, struct.pack("Q", number), self.kick)

    def buffer(self, entry):
        return self.table + RINGS + entry * BUFFER

    def offer(self, packet=None):
        entry = self.offered % ENTRIES
        start = self.buffer(entry)
        if packet:
            memory[start : start + len(packet)] = packet
        length, flags = (len(packet), 0) if packet else (BUFFER, 2)
        struct.pack_into("QIHH", memory, self.table + 16 * entry, start, length, flags, 0)
        self.words[self.available // 2 + 2 + entry] = entry
        self.offered += 1
        self.words[self.available // 2 + 1] = self.offered & 0xFFFF
        os.eventfd_write(self.kick, 1)

    def take(self):
        while self.words[self.used // 2 + 1] != self.taken & 0xFFFF:
            place = self.used + 4 + self.taken % ENTRIES * 8
            entry, length = struct.unpack_from("II", memory, place)
            self.taken += 1
            yield memory[self.buffer(entry) : self.buffer(entry) + length]


def has_pseudo_sum(packet):
    """Whether the checksum of TCP over IPv4 is the pseudo-header's sum, with the length."""
    frame = packet[HEADER:]
    total = sum(struct.unpack_from("!4H", frame, 26)) + 6 + len(frame) - 34
    return (total - struct.unpack_from("!H", frame, 50)[0]) % 0xFFFF == 0


ask(SET_OWNER)
ask(GET_FEATURES)
offered = struct.unpack("=IIIQ", backend.recv(20, socket.MSG_WAITALL))[3]
wanted = VERSION_1 | (CSUM | GUEST_CSUM | GUEST_TSO | HOST_TSO if kind == "offloads" else 0)
assert offered & wanted == wanted, hex(offered)
ask(SET_FEATURES, struct.pack("Q", wanted))
ask(SET_MEM_TABLE, struct.pack("IIQQQQ", 1, 0, 0, size, BASE, 0), file)
inward, outward = Ring(0), Ring(1)
for _ in range(ENTRIES):
    inward.offer()

tap = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
fcntl.ioctl(tap, TUNSETIFF, struct.pack("16sH22x", name.encode(), 0x5002))
fcntl.ioctl(tap, TUNSETVNETHDRSZ, struct.pack("i", HEADER))
fcntl.ioctl(tap, TUNSETOFFLOAD, 7 if kind == "offloads" else 0)
signals = []
for number in signal.SIGTERM, signal.SIGUSR1:
    signal.signal(number, lambda number, _: signals.append(number))
print("ready", flush=True)

sent = received = wrong = 0
while signal.SIGTERM not in signals:
    list(outward.take())
    has_room = outward.offered - outward.taken < ENTRIES
    if has_room and signal.SIGUSR1 in signals:
        signals.remove(signal.SIGUSR1)
        outward.offer(bytes(HEADER) + b"\2" * (BUFFER - HEADER))
        continue
    ready = select.select([inward.call] + [tap] * has_room, [], [], 0.01)[0]
    if inward.call in ready:
        os.eventfd_read(inward.call)
    if tap in ready:
        packet = os.read(tap, BUFFER)
        sent += packet[1] != 0
        outward.offer(packet)
    for packet in inward.take():
        received += packet[1] != 0
        wrong += packet[1] == 1 and not has_pseudo_sum(packet)
        try:
            os.write(tap, packet)
        except OSError:
            wrong += 1
        inward.offer()
print(f"gso {sent} {received} {wrong}")
