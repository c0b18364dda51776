# SPDX-License-Identifier: Apache-2.0
"""Both ends of the connections in Tests/Clients/members.

    member_peer.py serve PORT...          answers with its hostname, the port and the client
    member_peer.py tcp|udp HOST PORT...   prints the answer of each port, or the error's name
    member_peer.py call HOST PORT         like udp, but always from the same port
    member_peer.py pool HOST PORT         keeps asking on one connection, without a timeout
    member_peer.py wait HOST PORT         asks once, and then only reads
"""

import socket
import sys
import threading
import time

IP_MULTICAST_ALL = 49


def answer(port, client):
    return f"{socket.gethostname()} {port} {client[0].removeprefix('::ffff:')}".encode()


def serve_connection(port, connection, client):
    while connection.recv(99):
        connection.send(answer(port, client))


def serve_tcp(port):
    listener = socket.create_server(("", port), family=socket.AF_INET6, dualstack_ipv6=True)
    while True:
        threading.Thread(target=serve_connection, args=(port, *listener.accept())).start()


def serve_udp(port):
    listener = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
    listener.setsockopt(socket.IPPROTO_IP, IP_MULTICAST_ALL, 1)
    listener.bind(("", port))
    while True:
        client = listener.recvfrom(99)[1]
        listener.sendto(answer(port, client), client)


def ask_udp(mode, host, port):
    family, kind, _, _, address = socket.getaddrinfo(host, port, type=socket.SOCK_DGRAM)[0]
    with socket.socket(family, kind) as client:
        client.settimeout(1)
        if mode == "call":
            client.bind(("", 5004))
        client.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
        client.sendto(b"?", address)
        print(client.recv(99).decode())


def ask_tcp(mode, host, port):
    with socket.create_connection((host, port), 3) as client:
        client.settimeout(3 if mode == "tcp" else None)
        client.send(b"?")
        while reply := client.recv(99):
            print(reply.decode(), flush=True)
            if mode == "tcp":
                return
            time.sleep(0.2)
            if mode == "pool":
                client.send(b"?")
        print("closed")


def main(mode, *arguments):
    if mode == "serve":
        for port in arguments:
            for server in (serve_tcp, serve_udp):
                threading.Thread(target=server, args=(int(port),)).start()
        return
    host, *ports = arguments
    for port in ports:
        try:
            (ask_udp if mode in ("udp", "call") else ask_tcp)(mode, host, port)
        except OSError as error:
            print(type(error).__name__)


main(*sys.argv[1:])
