// SPDX-License-Identifier: Apache-2.0 OR GPL-2.0-only OR BSD-2-Clause
//
// Names, map sizes and key and value layouts shared by the BPF programs and their loader. Both
// include this file, so it contains only constants and plain structs.
#pragma once

#include <linux/types.h>

/// The size of the `sockets` map: the maximum number of RX queues per interface.
#define CPROGRAMS_QUEUE_COUNT 256

/// The size of `overlay_addresses`, the map of local addresses that receive overlay traffic.
#define CPROGRAMS_OVERLAY_ADDRESS_COUNT 1024

/// The maximum frame length that fits in one UMEM chunk after the headroom.
#define CPROGRAMS_PIECE_LENGTH 3840

/// The `overlay_addresses` value for a UDP overlay (VXLAN or sleeve).
#define CPROGRAMS_OVERLAY_UDP 1

/// The size of `security_associations`, the map of inbound ESP SAs.
#define CPROGRAMS_SECURITY_ASSOCIATION_COUNT 8192

/// The `security_associations` value for an SA that belongs to the overlay.
#define CPROGRAMS_SECURITY_OURS 1

/// The name prefix by which a restarted daemon recognises Weft's BPF programs.
#define CPROGRAMS_NAME_PREFIX "weft_"

/// A key of `overlay_addresses`, in network byte order. Here and in SA keys, an IPv6 address is
/// represented by its `UnderlayAddress.digest`.
///
/// The kernel hashes all 8 bytes, so the padding must be zero.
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

// The fast path (bpf/fastpath.bpf.c). A location is `Location.bits`: a port index or, if bit 31 is
// set, a remote endpoint index.

/// The size of the `ports` and `counts` maps, which are indexed by port.
#define CPROGRAMS_PORT_COUNT 2048

/// The length of the outer Ethernet, IPv4, UDP and VXLAN headers.
#define CPROGRAMS_OUTER_LENGTH 50

/// The length of the outer headers over IPv6.
#define CPROGRAMS_IPV6_OUTER_LENGTH 70

/// A value of `ports`; all zero while the port is closed.
struct cprograms_port {
  /// The port's ifindex.
  __u32 interface;
  /// The maximum frame length on the fast path. 0 punts all of the port's frames.
  __u32 length_max;
  /// Whether frames must pass the interface's egress: its veth peer is in the same network
  /// namespace, as for weft0, or it has a qdisc.
  __u32 has_near_peer;
  /// Whether the host's conntrack may have seen what arrives, as at a bridge with br_netfilter.
  __u32 is_behind_netfilter;
  /// Whether Weft created the clsact qdisc. Read by the next daemon after a restart.
  __u32 has_own_hook;
};

/// The maximum length of a subnet list in the fast path. The workers have the complete lists.
#define CPROGRAMS_PATTERN_COUNT 8

/// A masked value, like `BitPattern`, in host byte order.
struct cprograms_pattern {
  __u64 value;
  __u64 mask;
};

struct cprograms_patterns {
  __u64 count;
  struct cprograms_pattern at[CPROGRAMS_PATTERN_COUNT];
};

/// A port's isolation settings: a value of `guards`, indexed by port.
struct cprograms_guard {
  /// The container's `MACAddress.bits`, or 0 if the port is not isolated.
  __u64 station;
  /// The container's addresses with their subnet masks. May be incomplete.
  struct cprograms_patterns addresses;
};

/// The containers' IPv6 prefix (`ContainerIPv6Prefix`) in host byte order, or zero if there is
/// none.
struct cprograms_cluster_prefix {
  __u64 high;
  __u64 low;
};

/// The global isolation settings (`IsolationParameters`): the only value of `guard_terms`.
struct cprograms_guard_terms {
  /// Patterns that cover all container subnets.
  struct cprograms_patterns subnets;
  /// May be incomplete.
  struct cprograms_patterns ipv6_prefixes;
  /// The index plus one of the port that may reach all others, or 0 if there is none.
  __u64 gateway;
  struct cprograms_cluster_prefix prefix;
};

/// A MAC table entry: a value of `stations`, keyed by `MACAddress.bits`.
struct cprograms_station {
  __u32 location;
  /// Set when the fast path forwards a frame from this address.
  __u32 is_seen;
};

/// A MAC address learned while no daemon is running: a value of `guesses`.
struct cprograms_guess {
  /// The lease's `attendance_end` when the entry was learned. The entry is stale if that changes.
  __u64 lapse;
  __u32 location;
  __u32 zero;
};

/// The VXLAN path to a remote endpoint: a value of `ways`, keyed by location.
struct cprograms_path {
  /// The outer header template, with lengths and checksum for an empty inner frame.
  __u8 outer[CPROGRAMS_OUTER_LENGTH];
  /// The longest inner frame, in bytes.
  __u16 length_max;
  /// The mask of inner traffic class bits that are copied to the outer header.
  __u8 copied_class;
  __u8 zero;
  /// The local UDP port that the endpoint sends to. Read by the next daemon after a restart.
  __u16 arriving_port;
  /// The peer's `PeerName.bits` if it keeps its path to this host across a restart, otherwise 0.
  __u64 peer;
};

/// A VXLAN path over IPv6: a value of `ipv6_ways`, keyed by location.
struct cprograms_ipv6_path {
  /// `common.outer` holds the Ethernet, UDP and VXLAN headers at their IPv4 offsets.
  struct cprograms_path common;
  /// The two halves of the source address, then those of the destination.
  __be64 addresses[4];
  /// The ifindex of the VXLAN device that encapsulates GSO packets, or 0.
  __u32 encap_device;
  __u32 zero;
};

/// `GracefulRestartMessage` values, sent in a heartbeat's connection ID field.
#define CPROGRAMS_PROBE 0x7765667400000001ull
#define CPROGRAMS_BEACON 0x7765667400000002ull
#define CPROGRAMS_ANSWER 0x7765667400000003ull

/// A key of `sources`, in network byte order as in the packet.
struct cprograms_source_key {
  __be32 address;
  /// The second word of VXLAN's header.
  __be32 network;
  /// The local UDP port.
  __be16 port;
  __u16 zero;
};

/// A key of `ipv6_sources`, in network byte order.
struct cprograms_ipv6_source_key {
  __be64 address[2];
  __be32 network;
  __be16 port;
  __u16 zero;
};

/// A known tunnel source: a value of `sources` and `ipv6_sources`.
struct cprograms_source {
  __u32 location;
  /// The ifindex to redirect to for decapsulation by the kernel.
  __u32 decap_device;
  /// 1 if the network from this source sets false ECN marks.
  __u32 ignores_marks;
};

/// A key of `uplink_sources` (`UplinkSource`). An IPv4 `remote` is in its IPv4-mapped form.
struct cprograms_uplink_source {
  __be64 remote[2];
  struct cprograms_overlay_address local;
  __u32 interface;
  __u32 is_ipv6;
};

/// The only value of `big_tcp`.
struct cprograms_big_tcp {
  /// When a packet was last punted because of its size, in CLOCK_MONOTONIC nanoseconds, or 0.
  __u64 punt_time;
  /// The index of that packet's port.
  __u32 port;
  __u32 is_tunnelled;
};

/// The size of `tunnels`: the maximum number of overlay UDP ports.
#define CPROGRAMS_TUNNEL_COUNT 32

/// A value of `tunnels`, keyed by the tunnel device's ifindex.
struct cprograms_tunnel {
  /// The interface that leads from the tunnel's network namespace to the host's.
  __u32 exit;
  __be16 port;
  __u16 zero;
};

/// The fast path's expiry times and global settings: the only value of `lease_2`.
struct cprograms_lease {
  /// When the programs stop forwarding and intercepting packets, in CLOCK_MONOTONIC nanoseconds.
  __u64 end;
  /// When the daemon is presumed stopped, on the same clock. 0 means never.
  __u64 attendance_end;
  /// The underlay's port index.
  __u32 underlay;
  /// Whether all frames are punted for now.
  __u32 is_paused;
  /// The ifindex on which workers receive punted frames.
  __u32 punt_device;
  /// The index of the port that uses UDP sockets.
  __u32 sockets;
};

/// Per-CPU port counters: a value of `counts`. Each GSO segment counts as a frame.
struct cprograms_counts {
  __u64 received_frames;
  __u64 received_bytes;
  __u64 sent_frames;
  __u64 sent_bytes;
  /// Frames lost before they could be counted as received.
  __u64 missed;
  /// Underlay only: frames redirected to the decap device, later counted as received or missed.
  __u64 queued;
};

/// A value of `port_timers`, indexed by port.
struct cprograms_port_timers {
  /// The time until which the port's flows may still have frames queued for workers, in
  /// CLOCK_MONOTONIC nanoseconds.
  __u64 order_end;
  /// The ARP flood rate limit while no daemon runs: the count, and the second it applies to.
  __u64 flood_count;
  __u64 flood_second;
};

/// The number of connection slots in `connections`. `ConntrackTable` stores other data after them.
#define CPROGRAMS_CONNECTION_COUNT 262144

/// A conntrack entry: a value of `connections`. See `ConntrackTable` for the layout.
struct cprograms_connection {
  __u64 tag;
  __u64 addresses;
  __u64 translation;
  __u64 marks;
};

/// The size of `targets`, the map of service frontends and replicas, keyed as in `FilterTables`.
#define CPROGRAMS_TARGET_COUNT 65536

/// The global conntrack settings (`BPFConntrackTableInfo`): the only value of `tracking`.
struct cprograms_tracking {
  /// The hash seed, or 0 while conntrack is disabled.
  __u64 seed;
  __u32 version;
  /// The number of frontends and replicas. If it exceeds the map's size, any address may be one.
  __u32 target_count;
  struct cprograms_cluster_prefix prefix;
};

/// The kernel's level of support for multi-buffer XDP.
enum cprograms_pieces {
  /// XDP supports multi-buffer frames (Linux 5.18), but AF_XDP drops them.
  CPROGRAMS_PIECES_LOST,
  /// AF_XDP supports multi-buffer frames (Linux 6.6).
  CPROGRAMS_PIECES_TAKEN,
  /// No multi-buffer support.
  CPROGRAMS_PIECES_UNKNOWN,
};
