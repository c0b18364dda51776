# SPDX-License-Identifier: Apache-2.0
"""Finds what a NAT's mapping and filtering depend on, by the method of RFC 5780.

    nat_behaviour.py serve ADDRESS ADDRESS    outside, on a host with both addresses
    nat_behaviour.py test ADDRESS ADDRESS     inside; prints the mapping and the filtering
"""

import select
import socket
import sys

PRIMARY, OTHER_PORT, OTHER_ADDRESS = range(3)


def serve(endpoints):
    """Returns each client's port, from the endpoint whose index is the request."""
    sockets = [socket.socket(type=socket.SOCK_DGRAM) for _ in endpoints]
    for listener, endpoint in zip(sockets, endpoints):
        listener.bind(endpoint)
    while ready := select.select(sockets, [], [], 120)[0]:
        request, client = ready[0].recvfrom(1)
        sockets[request[0]].sendto(str(client[1]).encode(), client)


def dependence(holds_for):
    if holds_for(OTHER_ADDRESS):
        return "independent"
    return "address" if holds_for(OTHER_PORT) else "port"


def test(endpoints):
    def mapped_port(client, destination, responder):
        client.sendto(bytes([responder]), endpoints[destination])
        return client.recv(8) if select.select([client], [], [], 1)[0] else None

    mapper, receiver = (socket.socket(type=socket.SOCK_DGRAM) for _ in range(2))
    port = mapped_port(mapper, PRIMARY, PRIMARY) or sys.exit("the server does not answer")
    print(
        dependence(lambda other: mapped_port(mapper, other, other) == port),
        dependence(lambda other: mapped_port(receiver, PRIMARY, other)),
    )


role, first, second = sys.argv[1:]
{"serve": serve, "test": test}[role]([(first, 3478), (first, 3479), (second, 3479)])
