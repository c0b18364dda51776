// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
//
// The fast path's maps of ports, MAC addresses and remote endpoints, and their lookup functions.
#pragma once

#include <linux/errno.h>
#include <linux/pkt_cls.h>

#include "big_tcp.h"
#include "isolation.h"
#include "tables.h"

/// Maps an ifindex to its port index.
HASH(interfaces, CPROGRAMS_PORT_COUNT, __u32, __u32);
HASH(stations, 131072, __u64, struct cprograms_station);
/// MAC addresses learned while no daemon runs, valid only for that outage.
MAP(guesses, BPF_MAP_TYPE_LRU_HASH, 0, 8192, __u64, struct cprograms_guess);
/// The path to each endpoint, by its location.
HASH(ways, 8192, __u32, struct cprograms_path);
HASH(sources, 8192, struct cprograms_source_key, struct cprograms_source);
/// Paths and sources for IPv6 endpoints.
HASH(ipv6_ways, 8192, __u32, struct cprograms_ipv6_path);
HASH(ipv6_sources, 8192, struct cprograms_ipv6_source_key, struct cprograms_source);
/// The set of local addresses and UDP ports that receive overlay traffic.
HASH(addresses, CPROGRAMS_OVERLAY_ADDRESS_COUNT, struct cprograms_overlay_address, __u32);
HASH(associations, CPROGRAMS_SECURITY_ASSOCIATION_COUNT, struct cprograms_security_association,
     __u32);
HASH(uplink_sources, 16384, struct cprograms_uplink_source, __u32);
HASH(tunnels, CPROGRAMS_TUNNEL_COUNT, __u32, struct cprograms_tunnel);
MAP(guards, BPF_MAP_TYPE_ARRAY, 0, CPROGRAMS_PORT_COUNT, __u32, struct cprograms_guard);
MAP(guard_terms, BPF_MAP_TYPE_ARRAY, 0, 1, __u32, struct cprograms_guard_terms);
MAP(ports, BPF_MAP_TYPE_ARRAY, 0, CPROGRAMS_PORT_COUNT, __u32, struct cprograms_port);
MAP(counts, BPF_MAP_TYPE_PERCPU_ARRAY, 0, CPROGRAMS_PORT_COUNT, __u32, struct cprograms_counts);
/// Frames that `weft_opened` has seen.
MAP(opened, BPF_MAP_TYPE_PERCPU_ARRAY, 0, 1, __u32, __u64);
/// The suffix is the layout version of all maps that a restarted daemon reads (`InheritedMaps`).
MAP(lease_2, BPF_MAP_TYPE_ARRAY, 0, 1, __u32, struct cprograms_lease);

/// The outer headers, padded so that the IPv4 header is 4-byte aligned.
struct outer {
  __u16 unused;
  __u16 ethernet[7];
  union {
    struct iphdr ip;
    __u16 ip_words[10];
  };
  union {
    struct udphdr udp;
    /// The ESP SPI, which overlays the UDP ports.
    __be32 security;
  };
  __be32 flags;
  __be32 network;
};

enum {
  /// Set in a location that is a remote endpoint.
  IS_ENDPOINT = 1u << 31,
  /// The longest inner frame that fits in one IPv4 packet.
  INNER_LENGTH_MAX = 65499,
  /// How long a TCP stream keeps using the encap or decap device, to avoid reordering.
  QUEUE_NANOSECONDS = 100000000,
  /// The first word of VXLAN's header (RFC 7348, section 5).
  VXLAN_FLAGS = 0x08000000,
  /// The maximum number of VLAN tags on a frame from a tunnel socket.
  TAG_COUNT_MAX = 3,
  /// `BPF_F_ADJ_ROOM_DECAP_L4_UDP`. Older kernels reject it and leave the packet unchanged.
  ENDS_TUNNEL = 1 << 10,
  /// `BPF_F_ADJ_ROOM_DECAP_L3_IPV4` and `_IPV6` of Linux 6.3, likewise.
  LEAVES_IPV4 = 1 << 7,
  LEAVES_IPV6 = 1 << 8,
  /// The frame is unchanged and must be punted.
  NOT_CARRIED = TC_ACT_UNSPEC,
  /// The frame must be punted only because a worker still has earlier frames of its flow.
  FOLLOWS = -2,
};

/// The virtual MAC address of service frontends (`FilterTables.frontendMAC`).
static const __u64 FRONTEND_STATION = 0x027765667453;

/// Returns the lease, or NULL if it has expired.
static __always_inline struct cprograms_lease* valid_lease(__u64 now) {
  struct cprograms_lease* found = find(&lease_2, 0);
  return found && now < found->end ? found : 0;
}

/// Returns the time when the daemon was presumed stopped, or 0 while it runs.
static __always_inline __u64 lapse_of(const struct cprograms_lease* terms, __u64 now) {
  __u64 end = terms->attendance_end;
  return now < end ? 0 : end;
}

static __always_inline __u32 entered_location(__u64 address) {
  struct cprograms_station* station = bpf_map_lookup_elem(&stations, &address);
  return station ? station->location : ~0u;
}

/// Looks up a MAC address while no daemon runs. This function and `learn` are global so that each
/// is verified once.
__attribute__((noinline)) int guessed_location(__u64 address, __u64 lapse) {
  struct cprograms_guess* guess = bpf_map_lookup_elem(&guesses, &address);
  return guess && guess->lapse == lapse ? guess->location : entered_location(address);
}

/// Learns a MAC address while no daemon runs. Returns whether it now maps to `location`.
__attribute__((noinline)) int learn(__u64 address, __u32 location, __u64 lapse) {
  if (!address || address >> 40 & GROUP_BIT || address == FRONTEND_STATION)
    return 0;
  struct cprograms_guess guess = {lapse, location};
  return guessed_location(address, lapse) == location ||
         !bpf_map_update_elem(&guesses, &address, &guess, BPF_ANY);
}

/// Checks that the source MAC address is known at `location`, and marks it as seen.
static __always_inline int is_at(const struct segments* frames, __u32 location) {
  __u64 address = frames->source;
  if (frames->lapse)
    return learn(address, location, frames->lapse);
  struct cprograms_station* station = bpf_map_lookup_elem(&stations, &address);
  if (!station || station->location != location)
    return 0;
  // Avoid dirtying a cache line shared with other CPUs.
  if (!station->is_seen)
    station->is_seen = 1;
  return 1;
}

/// Returns the destination MAC address's location, or ~0 if unknown.
static __always_inline __u32 receiver_of(const struct segments* frames) {
  return frames->lapse ? guessed_location(frames->destination, frames->lapse)
                       : entered_location(frames->destination);
}

/// Returns a port's ifindex, or 0 if the port is closed or `length` exceeds its limit.
static __always_inline __u32 interface_for(__u32 number, __u32 length) {
  struct cprograms_port* port = find(&ports, number);
  return port && length <= port->length_max ? port->interface : 0;
}

/// Like `interface_for`, but also returns 0 unless isolation allows the frame from port `from`.
static __always_inline __u32 container_for(__u32 number, __u32 from,
                                           const struct segments* frames) {
  return may_receive(find(&guards, number), find(&guard_terms, 0), from, frames)
             ? interface_for(number, frames->longest)
             : 0;
}

/// Whether an interface no longer exists. The decap device disappears when the daemon exits.
static __always_inline int is_gone(struct __sk_buff* buffer, __u32 interface) {
  __u32 length = 0;
  return !interface || bpf_check_mtu(buffer, interface, &length, 0, 0) == -ENODEV;
}

/// Stores a time only if it changed, to avoid dirtying a shared cache line.
static __always_inline void set_time(__u64* place, __u64 time) {
  if (*place != time)
    *place = time;
}

/// Reserves space for outer headers plus `tags` bytes, and sets the tunnel GSO metadata. Returns 0
/// on success.
static __always_inline int make_room(struct __sk_buff* buffer, int is_ipv6, __u32 tags) {
  __u64 flags = BPF_F_ADJ_ROOM_FIXED_GSO | BPF_F_ADJ_ROOM_ENCAP_L4_UDP |
                (is_ipv6 ? BPF_F_ADJ_ROOM_ENCAP_L3_IPV6 : BPF_F_ADJ_ROOM_ENCAP_L3_IPV4) |
                BPF_F_ADJ_ROOM_ENCAP_L2_ETH | BPF_F_ADJ_ROOM_ENCAP_L2((ETH_HLEN + tags));
  __u32 length = is_ipv6 ? CPROGRAMS_IPV6_OUTER_LENGTH : CPROGRAMS_OUTER_LENGTH;
  return bpf_skb_adjust_room(buffer, length + tags, BPF_ADJ_ROOM_MAC, flags);
}

/// The sum of an IPv4 header (RFC 1071): 0xffff if its checksum is right.
static __always_inline __u16 sum_of(const struct outer* outer) {
  __u32 sum = 0;
  for (int index = 0; index < 10; index++)
    sum += outer->ip_words[index];
  sum = (sum & 0xffff) + (sum >> 16);
  return sum + (sum >> 16);
}

/// Builds the outer headers for an inner frame of `length` bytes, except for the UDP source port.
static __always_inline void fill(struct outer* outer, const struct cprograms_path* path,
                                 __u32 length, __u8 traffic_class) {
  __builtin_memcpy(outer->ethernet, (const __u16*)path->outer, CPROGRAMS_OUTER_LENGTH);
  barrier();
  outer->ip.tot_len = bpf_htons(length_field(bpf_ntohs(outer->ip.tot_len) + length));
  outer->ip.tos = traffic_class & path->copied_class;
  outer->ip.check = 0;
  outer->ip.check = ~sum_of(outer);
  outer->udp.len = bpf_htons(length_field(bpf_ntohs(outer->udp.len) + length));
}

/// Returns the outer header length of a received VXLAN packet.
static __always_inline __u32 outer_length(const struct __sk_buff* buffer) {
  return buffer->protocol == bpf_htons(ETH_P_IPV6) ? CPROGRAMS_IPV6_OUTER_LENGTH
                                                   : CPROGRAMS_OUTER_LENGTH;
}

/// Validates the outer headers as `DecapStage` does. Returns the sending endpoint, or NULL.
static __always_inline struct cprograms_source* source_of(struct __sk_buff* buffer,
                                                          const struct outer* outer) {
  if (buffer->protocol == bpf_htons(ETH_P_IPV6)) {
    struct cprograms_ipv6_source_key key = {{}, outer->network, outer->udp.dest, 0};
    if (outer->ip.tot_len != outer->udp.len ||
        bpf_ntohs(outer->udp.len) !=
            length_field(buffer->len - ETH_HLEN - sizeof(struct ipv6hdr)) ||
        load(buffer, ETH_HLEN + 8, (__u16*)key.address, sizeof key.address))
      return 0;
    barrier();
    return bpf_map_lookup_elem(&ipv6_sources, &key);
  }
  __u32 length = buffer->len - ETH_HLEN;
  if (sum_of(outer) != 0xffff || bpf_ntohs(outer->ip.tot_len) != length_field(length) ||
      bpf_ntohs(outer->udp.len) != length_field(length - sizeof outer->ip))
    return 0;
  struct cprograms_source_key key = {outer->ip.saddr, outer->network, outer->udp.dest, 0};
  return bpf_map_lookup_elem(&sources, &key);
}
