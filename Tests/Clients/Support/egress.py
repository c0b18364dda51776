#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The servers and clients of Tests/Clients/egress. The first argument names a function."""

import ctypes
import ipaddress
import itertools
import os
import socket
import struct
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from statistics import median, quantiles

A, CNAME, AAAA = 1, 5, 28
LIBC = ctypes.CDLL(None)
ROTATION = itertools.count(int(ipaddress.ip_address("198.19.0.1")))


def wire(name):
    return b"".join(bytes([len(label)]) + label.encode() for label in name.split(".")) + b"\0"


def address_record(name, address):
    packed = ipaddress.ip_address(address).packed
    return name, A if len(packed) == 4 else AAAA, packed


def records(name):
    """The first label decides: `rotating`, `alias`, or an address with hyphens as separators."""
    label = name.split(".")[0]
    if label == "rotating":
        return [address_record(name, next(ROTATION))]
    if label == "alias":
        return [
            (name, CNAME, wire("edge.cdn.test")),
            ("edge.cdn.test", CNAME, wire("node.cdn.test")),
            address_record("node.cdn.test", "198.18.0.2"),
            address_record("unrelated.test", "198.18.0.3"),
        ]
    try:
        return [address_record(name, label.replace("-", ":" if "--" in label else "."))]
    except ValueError:
        return []


def respond(query, log):
    labels, end = [], 12
    while query[end]:
        labels.append(query[end + 1 : end + 1 + query[end]].decode().lower())
        end += 1 + query[end]
    name = ".".join(labels)
    print(name, file=log)
    answers = [
        wire(owner) + struct.pack("!HHIH", kind, 1, 1, len(data)) + data
        for owner, kind, data in records(name)
        if kind in (CNAME, query[end + 2])
    ]
    flags = 0x8183 if name == "absent.test" else 0x8180
    header = query[:2] + struct.pack("!5H", flags, 1, len(answers), 0, 0)
    return header + query[12 : end + 5] + b"".join(answers)


def serve_dns(address, log_path):
    server = socket.socket(type=socket.SOCK_DGRAM)
    server.bind((address, 53))
    with open(log_path, "a", buffering=1) as log:
        while True:
            query, client = server.recvfrom(1500)
            server.sendto(respond(query, log), client)


def serve_dns_over_tcp(address, log_path):
    def serve(connection):
        with connection, connection.makefile("rb") as stream:
            while length := stream.read(2):
                response = respond(stream.read(int.from_bytes(length, "big")), log)
                connection.sendall(struct.pack("!H", len(response)) + response)

    server = socket.create_server((address, 53))
    with open(log_path, "a", buffering=1) as log:
        while True:
            threading.Thread(target=serve, args=server.accept()[:1]).start()


def serve_echo(*ports):
    def echo(connection):
        with connection:
            while data := connection.recv(100):
                connection.send(data)

    def accept(port):
        server = socket.create_server(("::", port), family=socket.AF_INET6, dualstack_ipv6=True)
        while True:
            threading.Thread(target=echo, args=server.accept()[:1]).start()

    for port in ports:
        threading.Thread(target=accept, args=[int(port)]).start()
    threading.Event().wait()


def resolve(server, name):
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(30)
        client.connect((server, 53))
        client.send(struct.pack("!6H", 1, 0x100, 1, 0, 0, 0) + wire(name) + bytes([0, A, 0, 1]))
        response = client.recv(1500)
    assert response[3] & 15 == 0 and response[7] == 1, f"no address for {name}"
    return socket.inet_ntoa(response[-4:])


def reach(*addresses):
    for address in addresses:
        with socket.create_connection((address, 443), 30) as connection:
            connection.send(b"x")
            assert connection.recv(1) == b"x"


def reaches_any(port, *addresses):
    def connects(address):
        try:
            socket.create_connection((address, int(port)), 0.3).close()
        except OSError:
            return None
        return address

    reached = list(filter(None, ThreadPoolExecutor(100).map(connects, addresses)))
    print(f"reached {reached} at port {port}")
    sys.exit(not reached)


def rotate(server, count):
    """Prints each address. With WEFT_SOAK, a retransmitted SYN counts as a refusal."""
    for _ in range(int(count)):
        address = resolve(server, "rotating.example.test")
        start = time.monotonic()
        reach(address)
        assert not os.getenv("WEFT_SOAK") or time.monotonic() - start < 1, f"{address} was late"
        print(address)


def hold(server, name, path):
    """Connects and creates the file. Uses the connection again once the file is gone."""
    with socket.create_connection((resolve(server, name), 443), 30) as connection:
        open(path, "w").close()
        while os.path.exists(path):
            time.sleep(0.1)
        connection.send(b"x")
        assert connection.recv(1) == b"x"


def enter(namespace):
    with open(namespace) as file:
        assert LIBC.setns(file.fileno(), 0) == 0, f"cannot enter {namespace}"


def alternate(count, namespaces, measure):
    """Returns the measurements of two namespaces, taken in the order A B, B A, A B."""
    results = [], []
    for turn in range(int(count)):
        for side in (turn % 2, 1 - turn % 2):
            enter(namespaces[side])
            results[side].append(measure())
    return results


def latency(server, name, count, *namespaces):
    """Prints by how many µs the first namespace is slower at p99, and then the details."""

    def measure():
        time.sleep(0.0005)
        start = time.monotonic_ns()
        resolve(server, name)
        return (time.monotonic_ns() - start) // 1000

    ours, base = (quantiles(times, n=100) for times in alternate(count, namespaces, measure))
    print(
        f"{ours[98] - base[98]:.0f} µs more at p99 ({ours[98]:.0f} against {base[98]:.0f};",
        f"median {ours[49]:.0f} against {base[49]:.0f})",
    )


def use_one_core():
    """With both ends of a stream on one core, the rate reflects all the work for its packets."""
    os.sched_setaffinity(0, [min(os.sched_getaffinity(0))])


def serve_sink(port):
    use_one_core()
    server, buffer = socket.create_server(("", int(port))), bytearray(1 << 20)
    while True:
        with server.accept()[0] as connection:
            while connection.recv_into(buffer):
                pass


def stream(address, port, count, *namespaces):
    """Prints the median ratio of the first namespace's rate to the second's, and the details."""
    use_one_core()
    block = bytes(1 << 20)

    def send(connection, seconds):
        start, length = time.monotonic(), 0
        while (elapsed := time.monotonic() - start) < seconds:
            length += connection.send(block)
        return length * 8 / elapsed / 1e9

    def measure():
        with socket.create_connection((address, int(port)), 30) as connection:
            send(connection, 0.01)  # slow start
            return send(connection, 0.03)

    ours, base = alternate(count, namespaces, measure)
    low, middle, high = quantiles(one / other for one, other in zip(ours, base))
    print(
        f"{middle:.3f} times the rate (quartiles {low:.2f} and {high:.2f};",
        f"{median(ours):.1f} against {median(base):.1f} Gbit/s)",
    )


globals()[sys.argv[1]](*sys.argv[2:])
