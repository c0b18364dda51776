// SPDX-License-Identifier: Apache-2.0
//
// Non-blocking batched UDP I/O using recvmmsg and sendmmsg. Functions return a negated errno on
// failure. Addresses and ports are in host byte order.
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/uio.h>

/// The maximum number of messages per call.
enum {
  CLINUX_RECEIVED_MAX = 16,
  CLINUX_SENT_MAX = 64,
};

/// The maximum number of errors that one `clinux_take_errors` call dequeues.
enum { CLINUX_ERRORS_MAX = 64 };

/// An IPv6 address, or an IPv4-mapped address (RFC 4291, 2.5.5.2).
struct clinux_address {
  uint64_t high;
  uint64_t low;
};

/// A received datagram, or several coalesced by UDP_GRO.
struct clinux_received_datagrams {
  struct clinux_address source;
  /// The destination address.
  struct clinux_address local;
  uint16_t source_port;
  /// The GRO segment size (the last may be shorter), or 0 for a single datagram.
  uint16_t segment_length;
  uint32_t length;
  /// Whether the message was truncated.
  bool is_cut;
  /// DSCP and ECN.
  uint8_t traffic_class;
};

/// A datagram to send, or several to be segmented by UDP_SEGMENT.
struct clinux_sent_datagrams {
  struct clinux_address destination;
  /// The local address. 0.0.0.0 lets the kernel choose.
  struct clinux_address source;
  uint16_t destination_port;
  /// The GSO segment size (the last may be shorter), or 0 for a single datagram.
  uint16_t segment_length;
  /// The message's range in the iovec array.
  uint32_t first_piece;
  uint32_t piece_count;
  /// DSCP and ECN.
  uint8_t traffic_class;
  /// The TTL or hop limit, or 0 for the host's default.
  uint8_t time_to_live;
};

struct clinux_datagram_options {
  /// The bind address. :: is dual-stack, and falls back to 0.0.0.0 if IPv6 is unavailable or the
  /// IPv6 port is in use.
  struct clinux_address address;
  uint16_t port;
  /// Enables SO_REUSEPORT.
  bool is_shared;
  /// Enables UDP_GRO.
  bool is_joined;
  /// Makes the socket send-only by dropping all input.
  bool is_deaf;
  /// The requested send and receive buffer size in bytes.
  uint32_t buffer_length;
};

/// Opens a UDP socket that reports destination addresses and sets DF. Returns its descriptor.
///
/// IP_RECVERR is enabled so that qdisc drops are reported as send errors. As a side effect, each
/// ICMP error fails one send or receive call; see `clinux_take_errors`.
int clinux_open_datagrams(const struct clinux_datagram_options* options);

/// Makes the first socket of this socket's SO_REUSEPORT group receive all datagrams.
int clinux_receive_on_first(int descriptor);

/// Whether the kernel supports UDP_SEGMENT.
bool clinux_cuts_datagrams(int descriptor);

/// Clears or sets DF on outgoing packets. With DF, the kernel checks only the interface MTU.
/// Without it, the kernel fragments IPv6 to the cached path MTU, since IPv6 routers do not.
int clinux_set_fragmentation(int descriptor, bool may_fragment);

/// Drains the socket's error queue and returns the number of ICMP errors. These concern earlier
/// datagrams, so if there are any, the failed call can be retried.
int clinux_take_errors(int descriptor);

/// Receives up to `count` messages, message i at `buffers + i * stride`. Returns how many.
int clinux_receive_datagrams(int descriptor, void* buffers, size_t stride,
                             struct clinux_received_datagrams* received, unsigned count);

/// Sends `count` messages. Returns how many were sent; an error only if the first was not.
int clinux_send_datagrams(int descriptor, const struct clinux_sent_datagrams* messages,
                          unsigned count, const struct iovec* pieces);

/// Writes how many messages the kernel dropped because the socket had no room for them, or because
/// their checksum was wrong.
int clinux_dropped_datagrams(int descriptor, uint32_t* count);
