#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Multicast senders and listeners on the interface ethwe.

    multicast.py send ADDRESS COUNT RATE     numbered datagrams
    multicast.py listen GROUP FILE           keeps the number of datagrams in FILE, until killed
    multicast.py first GROUP                 joins, and prints the milliseconds to a datagram
    multicast.py hoard COUNT FILE            joins so many groups, until killed
    multicast.py malformed                   sends a report that lacks its records
    multicast.py mdns NAME                   prints the address of NAME.local
"""

import ipaddress
import os
import socket
import struct
import sys
import time

PORT = 5004


def open_socket(address):
    index = socket.if_nametoindex("ethwe")
    if ":" in address:
        sock = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_IF, index)
    else:
        sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    return sock, index


def join(group):
    sock, index = open_socket(group)
    sock.bind((group, PORT))
    if not ipaddress.ip_address(group).is_multicast:
        return sock
    request = socket.inet_pton(sock.family, group)
    if ":" in group:
        request += struct.pack("I", index)
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_JOIN_GROUP, request)
    else:
        request += struct.pack("II", 0, index)
        sock.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, request)
    return sock


def write(path, number):
    with open(path + ".new", "w") as file:
        print(number, file=file)
    os.replace(path + ".new", path)


def send(address, count, rate):
    sock, _ = open_socket(address)
    for number in range(int(count)):
        sock.sendto(number.to_bytes(200, "big"), (address, PORT))
        time.sleep(1 / float(rate))


def listen(group, path):
    sock, count = join(group), 0
    while True:
        write(path, count)
        sock.recv(2000)
        count += 1


def first(group):
    start = time.monotonic()
    sock = join(group)
    sock.settimeout(10)
    sock.recv(2000)
    print(round((time.monotonic() - start) * 1000))


def hoard(count, path):
    sockets = [join(f"239.9.{number >> 8}.{number & 255}") for number in range(int(count))]
    write(path, len(sockets))
    time.sleep(600)


def malformed():
    sock = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_IGMP)
    sock.sendto(struct.pack("!4H", 0x2200, 0xFFFF - 0x2205, 0, 5), ("224.0.0.22", 0))


def mdns(name):
    sock, _ = open_socket("224.0.0.251")
    sock.settimeout(1)
    labels = bytes([len(name)]) + name.encode() + b"\x05local\0"
    sock.sendto(struct.pack("!6H", 1, 0, 1, 0, 0, 0) + labels + b"\0\1\0\1", ("224.0.0.251", 5353))
    print(socket.inet_ntoa(sock.recv(2000)[-4:]))


COMMANDS = {one.__name__: one for one in (send, listen, first, hoard, malformed, mdns)}
COMMANDS[sys.argv[1]](*sys.argv[2:])
