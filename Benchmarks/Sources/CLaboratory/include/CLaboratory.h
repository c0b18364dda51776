// SPDX-License-Identifier: Apache-2.0
//
// TCP stream and UDP echo workloads for pktbench's containers. Addresses and ports are in host byte
// order; deadlines are CLOCK_MONOTONIC nanoseconds. Functions return a negated errno on failure.

#pragma once

#include "claboratory_tester.h"
#include "cprobe.h"

#include <stdbool.h>
#include <stdint.h>

/// Issues an `ethtool_value` command for an interface in this thread's network namespace.
int claboratory_set_feature(int interface_index, uint32_t command, uint32_t value);

/// Gives the calling thread real-time priority (SCHED_FIFO).
int claboratory_go_first(void);

/// Opens a listening TCP socket that uses CUBIC or the default congestion control.
///
/// With `is_ipv6`, `address` is a suffix in fd00::/96, as in `claboratory_connect`.
int claboratory_listen(uint32_t address, bool is_ipv6, uint16_t port, bool is_cubic);

/// Accepts a connection, or returns -EAGAIN on timeout. The socket has 50 ms I/O timeouts.
int claboratory_accept(int listener);

/// Returns a connected TCP socket with 50 ms I/O timeouts.
int claboratory_connect(uint32_t address, bool is_ipv6, uint16_t port, bool is_cubic);

/// Sends the test pattern from stream position `offset` until the deadline. Returns the bytes sent.
int64_t claboratory_send(int descriptor, uint64_t offset, uint64_t until);

/// Sends `count` pieces of the test pattern, each of 16 KiB, one every `interval` nanoseconds.
/// Returns the bytes sent.
int64_t claboratory_send_paced(int descriptor, uint64_t count, uint64_t interval);

/// Sends `count` UDP datagrams of 200 bytes to port 5004 of an IPv4 address, in bursts of 32 that
/// are `interval` nanoseconds apart. Returns 0 or a negated errno.
int claboratory_send_datagrams(uint32_t address, uint32_t count, uint64_t interval);

/// Sends UDP frames as fast as possible, in runs of 32 that have the headers of one of `frames`.
/// That has `count` frames of `length` bytes. Returns the number sent, or a negated errno.
int64_t claboratory_flood(int interface, const uint8_t* frames, uint32_t length, uint32_t count,
                          uint64_t nanoseconds);

/// Returns a socket at UDP port 5004 that has joined an IPv4 group, or a negated errno.
int claboratory_join(uint32_t group);

/// Returns the number of datagrams that arrive until `count` have, or none has for a second.
uint32_t claboratory_count_datagrams(int descriptor, uint32_t count);

/// Returns a process's CPU time in nanoseconds, with that of its threads that have ended.
int64_t claboratory_process_time(int process);

/// Receives and verifies the test pattern until the deadline. Returns the byte count, -EBADMSG on a
/// mismatch, or -ENODATA at the end of the stream.
int64_t claboratory_receive(int descriptor, uint64_t offset, uint64_t until);

/// Shuts down the socket for writing.
int claboratory_finish(int descriptor);

/// Returns the socket's total number of TCP retransmissions.
int64_t claboratory_retransmissions(int descriptor);

/// Opens a group of connections that one thread serves.
int claboratory_open_group(void);

/// Adds one end of a connection. Closing it afterwards discards unsent data.
int claboratory_add_to_group(int group, int descriptor, bool is_sender);

/// Sends or receives once on the next connection that is ready within 10 ms. Returns the bytes.
int64_t claboratory_serve_group(int group);

/// Asks Redis for a key that does not exist, and waits up to 5 s for the answer.
int claboratory_redis_get(int descriptor);

/// Returns a connected UDP socket with 50 ms I/O timeouts.
int claboratory_open_datagrams(uint32_t local, uint32_t remote, uint16_t port);

/// Sends `length` bytes and waits for the echo. Returns the round-trip time in nanoseconds, or
/// -ETIMEDOUT after 500 ms.
int64_t claboratory_ping(int descriptor, uint64_t number, uint32_t length);

/// Echoes messages until the deadline and returns their count.
int64_t claboratory_echo(int descriptor, uint64_t until);

/// Accepts connections until the deadline, sending one byte on each and closing it.
int claboratory_serve_connections(int listener, uint64_t until);

/// Keeps 32 connections to `claboratory_serve_connections` in flight until the deadline. Returns
/// the number completed.
int64_t claboratory_make_connections(uint32_t address, uint16_t port, uint64_t until);

/// Sends up to 20 kB without blocking, waits 2 ms, and returns the bytes read from `receiver`.
int64_t claboratory_trickle(int sender, int receiver);

/// Captures one direction of an interface in this thread's namespace until the deadline. Returns
/// the length of the longest tunnel (non-TCP IPv4) frame, or 0.
int64_t claboratory_longest_packet(int interface_index, bool is_outgoing, uint64_t until);

/// Runs the memif load generator until standard input closes; see `load.c` for its commands. Exits
/// the process on failure.
void claboratory_serve_load(void);
