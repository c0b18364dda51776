// SPDX-License-Identifier: Apache-2.0
//
// What pktbench's containers do: one stream of bytes, or datagrams that go and come back, over
// plain sockets. Addresses and ports are in host byte order, times are of CLOCK_MONOTONIC.
// Functions return 0 or more, or a negated errno.

#pragma once

#include "claboratory_tester.h"
#include "cprobe.h"

#include <stdbool.h>
#include <stdint.h>

/// Switches an ethtool feature with a one-word command of an interface in this thread's namespace.
int claboratory_set_feature(int interface_index, uint32_t command, uint32_t value);

/// Lets the calling thread go before all ordinary ones of its core, as soon as it has work.
int claboratory_go_first(void);

/// Opens a listening TCP socket, with cubic or with the congestion control of the machine.
///
/// With `is_ipv6` the address is the end of one in fd00::/96, here and in `claboratory_connect`.
int claboratory_listen(uint32_t address, bool is_ipv6, uint16_t port, bool is_cubic);

/// Takes one connection, or gives -EAGAIN after some time; the socket's calls end after 50 ms.
int claboratory_accept(int listener);

/// Connects; the socket's calls end after 50 ms.
int claboratory_connect(uint32_t address, bool is_ipv6, uint16_t port, bool is_cubic);

/// Sends bytes that follow from their place in the stream, the first of them at `offset`, until a
/// time; gives how many were taken.
int64_t claboratory_send(int descriptor, uint64_t offset, uint64_t until);

/// Receives such bytes until a time and compares each; gives how many, -EBADMSG if one is wrong,
/// -ENODATA if the stream has ended and there was none.
int64_t claboratory_receive(int descriptor, uint64_t offset, uint64_t until);

/// Ends the stream that is sent.
int claboratory_finish(int descriptor);

/// Segments that TCP sent again so far.
int64_t claboratory_retransmissions(int descriptor);

/// Opens a UDP socket between two addresses, whose calls end after 50 ms.
int claboratory_open_datagrams(uint32_t local, uint32_t remote, uint16_t port);

/// Sends a datagram or a request of `length` bytes and waits for its like; gives the nanoseconds
/// between, or -ETIMEDOUT after half a second.
int64_t claboratory_ping(int descriptor, uint64_t number, uint32_t length);

/// Sends back every datagram or request until a time; gives how many.
int64_t claboratory_echo(int descriptor, uint64_t until);

/// Takes connections until a time, sends each one byte, and closes it.
int claboratory_serve_connections(int listener, uint64_t until);

/// Keeps 32 connections to such a server under way until a time; gives how many got their byte.
int64_t claboratory_make_connections(uint32_t address, uint16_t port, uint64_t until);

/// Sends 20 kB by one end of a connection if there is room, and waits 2 ms; gives the bytes that
/// have come to the other end.
int64_t claboratory_trickle(int sender, int receiver);

/// Watches an interface of this thread's namespace until a time, in one direction; gives the bytes
/// of the longest frame with IPv4 that is not TCP, as a tunnel's are, or 0.
int64_t claboratory_longest_packet(int interface_index, bool is_outgoing, uint64_t until);

/// Is the load program for ports in shared memory, with our own memif client, until standard input
/// ends; `load.c` has its commands. A failure ends the process with a sentence.
void claboratory_serve_load(void);
