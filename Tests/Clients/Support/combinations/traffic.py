# SPDX-License-Identifier: Apache-2.0
"""Clients and echo servers in all network namespaces, served by one thread.

A request is a serial number, so that a server can record its arrival even if the reply is lost.
"""

import asyncio
import ctypes
import itertools
import os
import socket
import threading
from dataclasses import dataclass

from model import PORTS, Probe

CLONE_NEWNET = 0x40000000
SOCKET_TYPES = {"tcp": socket.SOCK_STREAM, "udp": socket.SOCK_DGRAM}
# Seconds for which a connection that has to fail is watched.
SILENCE = 0.5
libc = ctypes.CDLL(None, use_errno=True)


@dataclass
class Attempt:
    probe: Probe
    connection: socket.socket = None
    # Where the last request arrived, and whether its reply came back.
    server: str = None
    is_answered: bool = False
    error: str = None

    def close(self):
        self.connection.close()

    def __str__(self):
        if self.is_answered:
            return f"answered by {self.server}"
        return f"{f'arrived at {self.server}, then ' if self.server else ''}{self.error}"


class Traffic:
    def __init__(self):
        self.loop = asyncio.new_event_loop()
        # By name: the namespace's descriptor, and the server's sockets.
        self.namespaces, self.servers = {}, {}
        self.serials = itertools.count()
        self.in_flight = {}
        # The datagrams of forge_frames.py that have arrived, with their servers.
        self.forgeries = []
        threading.Thread(target=self.loop.run_forever, daemon=True).start()

    def add(self, name, namespace_path):
        self.namespaces[name] = os.open(namespace_path, os.O_RDONLY)
        self.servers[name] = set()
        self.set_listening(name, True)

    def remove(self, name):
        self.set_listening(name, False)
        os.close(self.namespaces.pop(name))

    def set_listening(self, name, is_listening):
        self._run(self._listen(name) if is_listening else self._stop_listening(name))

    def exchange(self, required, others, seconds):
        """Sends a request on each attempt, and waits up to `seconds` for the required replies."""
        self._run(self._exchange(required, others, seconds))

    def _run(self, coroutine):
        asyncio.run_coroutine_threadsafe(coroutine, self.loop).result()

    def _enter(self, name):
        if libc.setns(self.namespaces[name], CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), "setns")

    def _socket(self, name, family, protocol):
        self._enter(name)
        result = socket.socket(family, SOCKET_TYPES[protocol] | socket.SOCK_NONBLOCK)
        # A thread would keep a removed container's namespace alive.
        self._enter("outside")
        return result

    async def _listen(self, name):
        for port, protocol in PORTS:
            server = self._socket(name, socket.AF_INET6, protocol)
            server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            server.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, protocol == "udp")
            server.bind(("::", port))
            if protocol == "tcp":
                server.listen(512)
            self._watch(name, server, self._accept if protocol == "tcp" else self._echo)

    async def _stop_listening(self, name):
        for server in list(self.servers[name]):
            self._close(name, server)

    def _watch(self, name, server, handler):
        server.setblocking(False)
        self.servers[name].add(server)
        self.loop.add_reader(server.fileno(), handler, name, server)

    def _close(self, name, server):
        self.loop.remove_reader(server.fileno())
        self.servers[name].remove(server)
        server.close()

    def _accept(self, name, listener):
        self._watch(name, listener.accept()[0], self._echo)

    def _echo(self, name, server):
        try:
            request, destination, _, client = server.recvmsg(64, 64)
            if request.endswith(b" forged\n"):
                self.forgeries.append((name, request))
            elif request in self.in_flight:
                self.in_flight[request].server = name
            if client:
                # A host with several addresses has to reply from the address that was asked.
                source = [(level, kind, data[:16] + bytes(4)) for level, kind, data in destination]
                server.sendmsg([request], source, 0, client)
            elif request:
                server.send(request)
            else:
                self._close(name, server)
        except OSError:
            if server.type == socket.SOCK_STREAM:
                self._close(name, server)

    async def _request(self, attempt):
        probe, request = attempt.probe, next(self.serials).to_bytes(8, "big")
        attempt.server, attempt.is_answered, attempt.error = None, False, "no reply"
        self.in_flight[request] = attempt
        is_new = attempt.connection is None
        if is_new:
            family = socket.AF_INET6 if ":" in probe.address else socket.AF_INET
            attempt.connection = self._socket(probe.client, family, probe.protocol)
        try:
            if is_new:
                await self.loop.sock_connect(attempt.connection, (probe.address, probe.port))
            attempt.connection.send(request)
            attempt.is_answered = await self.loop.sock_recv(attempt.connection, 64) == request
        except OSError as error:
            attempt.error = os.strerror(error.errno)

    async def _exchange(self, required, others, seconds):
        tasks = []
        for attempt in others + required:
            tasks.append(asyncio.create_task(self._request(attempt)))
            # A single burst would overflow the queues to the workers.
            if len(tasks) % 32 == 0:
                await asyncio.sleep(0.01)
        await asyncio.sleep(SILENCE if others else 0)
        if required:
            await asyncio.wait(tasks[len(others):], timeout=seconds)
        for task in tasks:
            task.cancel()
        for result in await asyncio.gather(*tasks, return_exceptions=True):
            if isinstance(result, Exception):
                raise result
        self.in_flight.clear()
