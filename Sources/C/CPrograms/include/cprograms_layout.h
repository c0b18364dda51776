// SPDX-License-Identifier: Apache-2.0 OR GPL-2.0-only OR BSD-2-Clause
//
// What the BPF programs and the code that loads them must agree on: names, sizes of the maps and
// the layout of their keys. Included by both, and therefore free of everything but numbers.
#pragma once

#include <linux/types.h>

/// Receive queues of one interface that can have a socket: the entries of the map `sockets`.
#define CPROGRAMS_QUEUE_COUNT 256

/// Outer addresses at which overlay traffic is received: the entries of `overlay_addresses`.
#define CPROGRAMS_OVERLAY_ADDRESS_COUNT 1024

/// The longest frame that fits a chunk behind its headroom.
#define CPROGRAMS_PIECE_LENGTH 3840

/// The value of an entry of `overlay_addresses`: VXLAN or sleeve, both of them over UDP.
#define CPROGRAMS_OVERLAY_UDP 1

/// Security associations by which ESP packets are received: the entries of `security_associations`.
#define CPROGRAMS_SECURITY_ASSOCIATION_COUNT 8192

/// The value of an entry of `security_associations`: the association is the overlay's.
#define CPROGRAMS_SECURITY_OURS 1

/// What the names of all our programs begin with, by which a restarted daemon knows its own.
#define CPROGRAMS_NAME_PREFIX "weft_"

/// A key of `overlay_addresses`, in network byte order as in the packet; here and in an association
/// an address of IPv6 is its `UnderlayAddress.digest`.
///
/// The kernel hashes all 8 bytes, so that the last two must be zero.
struct cprograms_overlay_address {
  __be32 address;
  __be16 port;
  __u16 zero;
};

/// A key of `security_associations`, in network byte order as in the packet.
struct cprograms_security_association {
  __be32 address;
  __be32 identifier;
};

_Static_assert(sizeof(struct cprograms_overlay_address) == 8, "the key has no padding");
_Static_assert(sizeof(struct cprograms_security_association) == 8, "the key has no padding");
_Static_assert(__builtin_offsetof(struct cprograms_overlay_address, port) == 4,
               "the port follows the address");
_Static_assert(sizeof(CPROGRAMS_NAME_PREFIX) <= 16, "the kernel cuts names at 15 characters");

// The fast path (bpf/fastpath.bpf.c). A location is `Location.bits`: a port's number, or with bit
// 31 an endpoint's.

/// Entries of `ports` and `counts`, by the number of a port.
#define CPROGRAMS_PORT_COUNT 2048

/// Bytes before an inner frame: Ethernet, IPv4, UDP and VXLAN.
#define CPROGRAMS_OUTER_LENGTH 50

/// The same with IPv6.
#define CPROGRAMS_IPV6_OUTER_LENGTH 70

/// A value of `ports`; all zero while the port is closed.
struct cprograms_port {
  /// The port's own interface.
  __u32 interface;
  /// The longest frame that it carries, in bytes; 0 has all its frames go to the engine.
  __u32 length_max;
  /// Whether the other end of its pair is in the same network namespace, as that of weft0 is.
  __u32 has_near_peer;
  /// Whether the host's conntrack may have seen what arrives, as at a bridge with br_netfilter.
  __u32 is_behind_netfilter;
  /// For a successor: whether the interface had no hook for filters before Weft's.
  __u32 has_own_hook;
};

/// Subnets in a list that programs go through; the engine knows them all.
#define CPROGRAMS_PATTERN_COUNT 8

/// As `BitPattern`, in the machine's byte order.
struct cprograms_pattern {
  __u64 value;
  __u64 mask;
};

/// A list of them.
struct cprograms_patterns {
  __u64 count;
  struct cprograms_pattern at[CPROGRAMS_PATTERN_COUNT];
};

/// A value of `guards`, by the number of a port.
struct cprograms_guard {
  /// Its container's `MACAddress.bits`; 0 if it is not isolated.
  __u64 station;
  /// Some or all of its addresses, each with the mask of its subnet.
  struct cprograms_patterns addresses;
};

/// As `ClusterPrefix`, in the machine's byte order; all zero if there is none.
struct cprograms_cluster_prefix {
  __u64 high;
  __u64 low;
};

/// The one value of `guard_terms`, as `IsolationParameters`.
struct cprograms_guard_terms {
  /// These or more are the subnets.
  struct cprograms_patterns subnets;
  /// Some or all of the prefixes.
  struct cprograms_patterns ipv6_prefixes;
  /// One more than the number of the port whose frames reach all others; 0 if there is none.
  __u64 gateway;
  struct cprograms_cluster_prefix prefix;
};

/// A value of `stations`, whose keys are `MACAddress.bits`.
struct cprograms_station {
  __u32 location;
  /// Set when a frame of it is carried.
  __u32 is_seen;
};

/// A value of `guesses`, with the same keys.
struct cprograms_guess {
  /// The `attendance_end` of the lease at which it was made; it holds for no other.
  __u64 lapse;
  __u32 location;
  __u32 zero;
};

/// A value of `ways`, whose keys are locations.
struct cprograms_path {
  /// With the lengths and the checksum of an inner frame without bytes.
  __u8 outer[CPROGRAMS_OUTER_LENGTH];
  /// The longest inner frame, in bytes.
  __u16 length_max;
  /// The bits of a packet's traffic class that its outer header gets.
  __u8 copied_class;
  __u8 zero;
  /// For a successor: our UDP port at which that host's packets arrive.
  __u16 arriving_port;
  /// Its `PeerName.bits` if it is a peer that keeps its path to us through a restart; else 0.
  __u64 peer;
};

/// A value of `ipv6_ways`, whose keys are locations.
struct cprograms_ipv6_path {
  /// Its `outer` has Ethernet, and UDP and VXLAN where they are behind IPv4.
  struct cprograms_path common;
  /// The two halves of the source address, then those of the destination.
  __be64 addresses[4];
  /// The VXLAN device that puts outer headers before GSO packets; 0 if there is none.
  __u32 encap_device;
  __u32 zero;
};

/// What heartbeats have in the place of a connection's number, as `RestartSignal`.
#define CPROGRAMS_PROBE 0x7765667400000001ull
#define CPROGRAMS_BEACON 0x7765667400000002ull
#define CPROGRAMS_ANSWER 0x7765667400000003ull

/// A key of `sources`, in network byte order as in the packet.
struct cprograms_source_key {
  __be32 address;
  /// The second word of VXLAN's header.
  __be32 network;
  /// Our UDP port.
  __be16 port;
  __u16 zero;
};

/// A key of `ipv6_sources`, likewise.
struct cprograms_ipv6_source_key {
  __be64 address[2];
  __be32 network;
  __be16 port;
  __u16 zero;
};

/// A value of `sources` and `ipv6_sources`.
struct cprograms_source {
  __u32 location;
  /// The interface behind which the kernel takes the outer headers off.
  __u32 decap_device;
};

/// Entries of `tunnels`: as many as the workers have UDP ports.
#define CPROGRAMS_TUNNEL_COUNT 32

/// A value of `tunnels`, whose keys are the interfaces behind tunnel sockets.
struct cprograms_tunnel {
  /// The interface, in the same network namespace, that leads to the host's.
  __u32 exit;
  __be16 port;
  __u16 zero;
};

/// The one value of `lease_2`.
struct cprograms_lease {
  /// From then on nothing is carried or taken from the host, in nanoseconds of CLOCK_MONOTONIC.
  __u64 end;
  /// From then on no daemon counts as running, by the same clock; 0: one always does.
  __u64 attendance_end;
  /// The number of the underlay's port.
  __u32 underlay;
  /// Whether all frames go to the engine for now.
  __u32 is_paused;
  /// The interface at which the engine reads what is not carried.
  __u32 punt_device;
  /// The number of the port of UDP sockets.
  __u32 sockets;
};

/// A value of `counts`, for each processor; a GSO packet counts as the frames that it stands for.
struct cprograms_counts {
  __u64 received_frames;
  __u64 received_bytes;
  __u64 sent_frames;
  __u64 sent_bytes;
  /// Lost between the port and anybody who would have counted them as received.
  __u64 missed;
  /// Of the underlay: sent to the decap device, to be received or missed there.
  __u64 queued;
};

/// A value of `backlogs`, by the number of a port (`PuntBacklogs`); in KiB, modulo 2²⁰.
struct cprograms_backlog {
  /// What the port has punted.
  __u64 punted;
  /// `drawn` as it was read last.
  __u64 known;
  /// When a frame last passed beyond the share, in nanoseconds of CLOCK_MONOTONIC.
  __u64 probe_time;
  /// Frames and GSO packets that were dropped beyond the share.
  __u64 refused;
  /// Until then a flow of the port may have frames with the workers; the same clock.
  __u64 order_end;
  /// While no daemon runs: the floods of ARP in one second of that clock, and which second.
  __u64 flood_count;
  __u64 flood_second;
  __u64 unused;
  /// `punted` as of the last frame that a worker has drawn; workers write this cache line alone.
  __u64 drawn;
  __u64 rest[7];
};

/// Words behind the ports' values of `backlogs`, with the marks of frames that workers have sent.
#define CPROGRAMS_SENT_MARK_COUNT 8192

/// Slots of `connections` that hold some; `ConnectionTable` has more behind them.
#define CPROGRAMS_CONNECTION_COUNT 262144

/// A value of `connections`; `ConnectionTable` describes the words.
struct cprograms_connection {
  __u64 tag;
  __u64 addresses;
  __u64 translation;
  __u64 marks;
};

/// Entries of `targets`, whose keys are those of `FilterTables`.
#define CPROGRAMS_TARGET_COUNT 65536

/// The one value of `tracking`, as `ConntrackParameters`.
struct cprograms_tracking {
  /// 0 while nothing is tracked.
  __u64 seed;
  __u32 version;
  /// Frontends and replicas; if there are more than `targets` holds, anybody may be one.
  __u32 target_count;
  struct cprograms_cluster_prefix prefix;
};

/// What a kernel does with frames in several pieces.
enum cprograms_pieces {
  /// XDP has them (Linux 5.18), and they are lost on the way to an AF_XDP socket.
  CPROGRAMS_PIECES_LOST,
  /// Sockets take them (Linux 6.6).
  CPROGRAMS_PIECES_TAKEN,
  /// XDP sees every frame in one piece.
  CPROGRAMS_PIECES_UNKNOWN,
};
