# SPDX-License-Identifier: Apache-2.0
"""Sends checksums of all kinds from one container to another, and fails if one arrives wrongly.

    checksums.py overlay-frames|vlan-frames|sockets SOURCE DESTINATION FROM TO

SOURCE and DESTINATION are paths of namespaces, and FROM and TO their addresses. Frames go through
a packet socket on ethwe, and their bytes are compared. `sockets` leaves the checksums to the
kernel's offloads, and compares the data. Prints how many wrong checksums the receiver must count.
"""
import functools
import ipaddress
import itertools
import os
import random
import socket
import struct
import sys

from limited_frames import checksum
from numbered_datagrams import LONG, SO_RCVBUFFORCE, UDP_SEGMENT, enter

SOL_PACKET, PACKET_AUXDATA, PACKET_VNET_HDR, ETH_P_ALL = 263, 8, 15, 3
# TP_STATUS_CSUMNOTREADY and TP_STATUS_CSUM_VALID: the receiver would not verify the checksum.
TRUSTED = 1 << 3 | 1 << 7
TCP, UDP = socket.IPPROTO_TCP, socket.IPPROTO_UDP
PORT, PATIENCE = 7009, 20
NO_OPERATIONS = bytes([1, 1, 1, 0])
TAG = bytes.fromhex("8100 0005")
draw = random.Random(os.environ["WEFT_SEED"])


def inverted(field):
    return bytes(byte ^ 0xFF for byte in field)


class Frame:
    """A TCP segment or a UDP datagram, whose checksum field can have any value."""

    def __init__(self, link, ends, protocol, length, number, options=b""):
        if protocol == TCP:
            header = struct.pack("!2H2I2B3H", PORT, PORT, number * length, 1, 0x50, 16, 512, 0, 0)
        else:
            header = struct.pack("!4H", PORT, PORT, 8 + length, 0)
        self.body = header + draw.randbytes(length)
        self.offset = 16 if protocol == TCP else 6
        size = len(self.body)
        if len(ends) == 32:
            self.head = link + struct.pack("!HIHBB", 0x86DD, 6 << 28, size, protocol, 64) + ends
        else:
            start = 20 + len(options)
            ip = struct.pack("!BB3H", 0x40 + start // 4, 0, start + size, number, 0x4000)
            ip += bytes([64, protocol])
            self.head = link + b"\x08\0" + ip + checksum(ip + ends + options) + ends + options
        pseudo_header = ends + struct.pack("!2H", protocol, size)
        self.partial = inverted(checksum(pseudo_header))
        self.right = checksum(pseudo_header + self.body)
        # Never 0, which means no checksum.
        self.damaged = struct.pack("!H", (int.from_bytes(self.right, "big") + 7) % 65535 + 1)

    def having(self, field):
        return self.head + self.body[: self.offset] + field + self.body[self.offset + 2 :]


class Link:
    """Packet sockets on both containers' interfaces."""

    def __init__(self, source, destination):
        self.receiver, self.sender = self.open_in(destination), self.open_in(source)
        self.receiver.setsockopt(SOL_PACKET, PACKET_AUXDATA, 1)
        self.receiver.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 2**24)
        self.receiver.settimeout(PATIENCE)
        self.sender.setsockopt(SOL_PACKET, PACKET_VNET_HDR, 1)
        self.macs = self.receiver.getsockname()[4] + self.sender.getsockname()[4]

    @staticmethod
    def open_in(namespace):
        enter(namespace)
        one = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
        one.bind(("ethwe", ETH_P_ALL))
        return one

    def send(self, data, start=0, offset=0):
        self.sender.send(struct.pack("<2B4H", start > 0, 0, 0, 0, start, offset) + data)

    def receive(self):
        """Returns the next frame of this test, and whether the kernel would trust its checksum."""
        data = b""
        while not data.startswith(self.macs) or struct.pack("!2H", PORT, PORT) not in data[:64]:
            data, notes, _, _ = self.receiver.recvmsg(65536, 64)
        status, tag = struct.unpack_from("I12xH", notes[0][2])
        if tag:
            data = data[:12] + struct.pack("!2H", 0x8100, tag) + data[12:]
        return data, bool(status & TRUSTED)


def send_wrong(link, train, field_of, may_be_completed=False):
    """Returns how many frames have stayed wrong."""
    train = [frame for frame in train if field_of(frame) != frame.right]
    for frame in train:
        link.send(frame.having(field_of(frame)))
    count = 0
    for frame in train:
        sent, (data, is_trusted) = frame.having(field_of(frame)), link.receive()
        if may_be_completed and data == frame.having(frame.right):
            continue
        if data != sent or is_trusted:
            sys.exit(f"the wrong {sent.hex()} arrives as {data.hex()}, trusted: {is_trusted}")
        count += 1
    return count


def send_partial(link, frame):
    link.send(frame.having(frame.partial), len(frame.head), frame.offset)
    data, _ = link.receive()
    if data != frame.having(frame.right):
        sys.exit(f"the partial {frame.having(frame.partial).hex()} arrives as {data.hex()}")


def frames(source, destination, *addresses, is_overlay):
    link, count = Link(source, destination), 0
    ends = b"".join(ipaddress.ip_address(address).packed for address in addresses)
    all_options = [b""] if len(ends) == 32 else [b"", NO_OPERATIONS]
    for protocol, length, options in itertools.product([TCP, UDP], [18, 333, LONG], all_options):
        # Consecutive segments, which a worker would merge if their checksums were right.
        train = [Frame(link.macs, ends, protocol, length, at, options) for at in range(8)]
        count += send_wrong(link, train, lambda frame: frame.damaged)
        # `ChecksumStage` may complete such a checksum in a frame that comes out of a tunnel.
        suspects = train[:1] if is_overlay else train
        count += send_wrong(link, suspects, lambda one: one.partial, may_be_completed=is_overlay)
        send_partial(link, train[0])
        if is_overlay:
            tagged = Frame(link.macs + TAG, ends, protocol, length, 0, options)
            send_partial(link, tagged)
            # The receiver has no such VLAN, and counts no error.
            send_wrong(link, [tagged], lambda frame: frame.damaged)
    return count


def open_pair(source, destination, address, kind, has_options):
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    enter(destination)
    receiver = socket.socket(family, kind)
    receiver.bind((address, 0))
    enter(source)
    sender = socket.socket(family, kind)
    if has_options and family == socket.AF_INET:
        sender.setsockopt(socket.IPPROTO_IP, socket.IP_OPTIONS, NO_OPERATIONS)
    elif has_options:
        sender.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_DSTOPTS, bytes([0, 0, 1, 4, 0, 0, 0, 0]))
    sender.settimeout(PATIENCE)
    if kind == socket.SOCK_STREAM:
        receiver.listen()
    sender.connect(receiver.getsockname())
    if kind == socket.SOCK_STREAM:
        sender.setsockopt(TCP, socket.TCP_NODELAY, 1)
        receiver = receiver.accept()[0]
    receiver.settimeout(PATIENCE)
    return sender, receiver


def transfer(text, sender, receiver, length):
    data, arrived = draw.randbytes(length), b""
    sender.sendall(data)
    try:
        while len(arrived) < length:
            arrived += receiver.recv(65536)
    except TimeoutError:
        sys.exit(f"{text}: only {len(arrived)} of {length} bytes arrive")
    if arrived != data:
        sys.exit(f"{text}: {length} bytes arrive changed")


def sockets(source, destination, _, address):
    # The longest packet of the ring is just below 17 KiB.
    lengths = [1, 2, 333, LONG, *range(2048, 20481, 1024), *range(17200, 17400, 7)]
    for has_options in False, True:
        for kind in socket.SOCK_STREAM, socket.SOCK_DGRAM:
            sender, receiver = open_pair(source, destination, address, kind, has_options)
            if kind == socket.SOCK_DGRAM:
                sender.setsockopt(UDP, UDP_SEGMENT, LONG)
            for length in lengths:
                transfer(f"{kind.name}, options: {has_options}", sender, receiver, length)
    return 0


KINDS = {
    "overlay-frames": functools.partial(frames, is_overlay=True),
    "vlan-frames": functools.partial(frames, is_overlay=False),
    "sockets": sockets,
}
print(KINDS[sys.argv[1]](*sys.argv[2:]))
