# SPDX-License-Identifier: Apache-2.0
"""Servers and clients in the containers of chaos.py, which check every byte and every client.

A request is a header, of the client's name and a nonce, and bytes that follow from it. The answer
has the server's name, and bytes that follow from both. A lost connection is no fault here.
"""

import collections
import ctypes
import random
import socket
import struct
import threading
import time

OPEN_PORT, GUEST_PORT = 7000, 7001
# Name, nonce, length of a block, and number of blocks.
HEADER = struct.Struct("!8sQII")
CLONE_NEWNET = 0x40000000
libc = ctypes.CDLL(None, use_errno=True)

faults = []
counts = collections.Counter()


def spawn(work, *arguments, namespace=None):
    """Starts a thread, in a network namespace or in that of the caller."""

    def run():
        try:
            if namespace:
                with open(f"/run/netns/{namespace}") as file:
                    if libc.setns(file.fileno(), CLONE_NEWNET) != 0:
                        raise OSError(ctypes.get_errno(), "setns")
            work(*arguments)
        except Exception as error:
            faults.append(f"{work.__name__} in {namespace} ended with {error!r}")

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    return thread


def block(header, salt):
    return random.Random(header + salt).randbytes(HEADER.unpack(header)[2])


def check(got, header, salt, where):
    if got != block(header, salt):
        faults.append(f"a wrong byte {where}")
    counts["bytes checked"] += len(got)


def read(stream, length):
    data = bytearray()
    while len(data) < length:
        piece = stream.recv(min(length - len(data), 1 << 16))
        if not piece:
            raise ConnectionResetError()
        data += piece
    return bytes(data)


def padded(name):
    return name.encode().ljust(8)


def text(name):
    return name.decode(errors="replace").strip()


def serve(name, judge):
    """Starts a container's servers; judge(server, port, client, nonce) is told of each request."""

    def answer(stream, port):
        with stream:
            stream.settimeout(60)
            try:
                header = read(stream, HEADER.size)
                client, nonce, length, count = HEADER.unpack(header)
                judge(name, port, text(client), nonce)
                stream.sendall(padded(name))
                for number in range(count):
                    check(read(stream, length), header, b"%d" % number, f"by TCP at {name}")
                    stream.sendall(block(header, padded(name) + b"%d" % number))
            except OSError:
                pass

    def accept(port):
        listener = socket.create_server(("", port))
        while True:
            spawn(answer, listener.accept()[0], port)

    def echo(port):
        server = socket.socket(type=socket.SOCK_DGRAM)
        server.bind(("", port))
        while True:
            data, source = server.recvfrom(1 << 16)
            header = data[: HEADER.size]
            client, nonce, _, _ = HEADER.unpack(header)
            judge(name, port, text(client), nonce)
            check(data[HEADER.size :], header, b"", f"by UDP at {name}")
            try:
                server.sendto(padded(name) + header + block(header, padded(name)), source)
            except OSError:
                pass

    for port in (OPEN_PORT, GUEST_PORT):
        spawn(accept, port, namespace=name)
        spawn(echo, port, namespace=name)


def by_tcp(name, target, length, count=1, patience=1):
    """Exchanges blocks, ten a second; the server's name, or None. The nonce is the time."""
    header = HEADER.pack(padded(name), time.monotonic_ns(), length, count)
    try:
        with socket.create_connection(target, timeout=1) as stream:
            stream.settimeout(patience)
            stream.sendall(header)
            server = read(stream, 8)
            for number in range(count):
                time.sleep(0.1 if number else 0)
                stream.sendall(block(header, b"%d" % number))
                check(read(stream, length), header, server + b"%d" % number, f"by TCP at {name}")
            return text(server)
    except OSError:
        return None


def by_udp(name, target, length):
    """Exchanges one datagram; the server's name, or None."""
    header = HEADER.pack(padded(name), time.monotonic_ns(), length, 1)
    try:
        with socket.socket(type=socket.SOCK_DGRAM) as client:
            client.settimeout(0.5)
            client.connect(target)
            client.send(header + block(header, b""))
            data = client.recv(1 << 16)
    except OSError:
        return None
    # It may be the late answer to an earlier request from the same port.
    server, header = data[:8], data[8 : 8 + HEADER.size]
    check(data[8 + HEADER.size :], header, server, f"by UDP at {name}")
    return text(server)
