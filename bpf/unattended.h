// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
//
// Replaces the workers while no daemon runs and the lease is valid: switches ARP and answers
// neighbours' forwarding probes (docs/how-to/outages.md).
#pragma once

#include "connections.h"
#include "discovery.h"
#include "outer_ipv6.h"
#include "punt.h"
#include "switch.h"

enum {
  /// Floods allowed per second from each container, and from all remote hosts combined.
  FLOOD_COUNT_MAX = 64,
  OUTER_FLOOD_COUNT_MAX = 4096,
  /// The maximum length of a forwarded ARP frame.
  ARP_LENGTH_MAX = 128,
  /// The outer source port for packets without a flow.
  FLOWLESS_PORT = 0xc000,
};

/// An ARP frame for IPv4 over Ethernet (RFC 826).
struct arp {
  __u16 destination[3], source[3];
  __be16 type, hardware, protocol, lengths, operation;
  __u16 sender[3], sender_address[2], target[3], target_address[2];
};

/// The context for forwarding or flooding one ARP or NDP frame.
struct passage {
  struct __sk_buff* buffer;
  /// The frame length and the sender's IPv4 address.
  __u32 length, sender;
  /// The ingress and underlay port indices.
  __u32 from, underlay;
  /// The frame's ones' complement sum, for the outer UDP checksum over IPv6.
  __u32 sum;
};

static __always_inline __u32 address_at(const __u16* words) {
  return (__u32)bpf_ntohs(words[0]) << 16 | bpf_ntohs(words[1]);
}

/// Clones the frame to a port if isolation allows. An iteration callback for `interfaces`.
static long copy_to_port(void* map, __u32* interface, __u32* number, struct passage* passage) {
  __u32 to = *number;
  // Apply the IPv4 isolation rules to the ARP sender address.
  struct segments frames = {.longest = passage->length, .sender = passage->sender};
  __u32 exit = container_for(to, passage->from, &frames);
  if (exit && to != passage->from && to != passage->underlay)
    bpf_clone_redirect(passage->buffer, exit, 0);
  return 0;
}

/// Clones the frame, which has space for outer headers, to an endpoint. A callback for `ways`.
static long copy_to_host(void* map, __u32* location, struct cprograms_path* path,
                         struct passage* passage) {
  struct outer outer;
  __u32 length = passage->length;
  __u32 exit = interface_for(passage->underlay, length + CPROGRAMS_OUTER_LENGTH);
  fill(&outer, path, length, 0);
  outer.udp.source = bpf_htons(FLOWLESS_PORT);
  if (exit && !bpf_skb_store_bytes(passage->buffer, 0, outer.ethernet, CPROGRAMS_OUTER_LENGTH, 0))
    bpf_clone_redirect(passage->buffer, exit, 0);
  return 0;
}

/// Like `copy_to_host`, for `ipv6_ways`.
static long copy_to_ipv6_host(void* map, __u32* location, void* path, struct passage* passage) {
  __u32 length = passage->length;
  __u32 exit = interface_for(passage->underlay, length + CPROGRAMS_IPV6_OUTER_LENGTH);
  if (exit &&
      !write_ipv6_outer(passage->buffer, *location, passage->sum << 16 | length, FLOWLESS_PORT, 0))
    bpf_clone_redirect(passage->buffer, exit, 0);
  return 0;
}

/// Rate-limits a port to `count_max` floods per 2³⁰ ns. Returns whether this one is allowed.
static __always_inline int may_flood(__u32 port, __u64 count_max) {
  volatile struct cprograms_port_timers* timers = find(&port_timers, port);
  __u64 second = bpf_ktime_get_coarse_ns() >> 30;
  if (!timers)
    return 0;
  if (timers->flood_second != second) {
    timers->flood_second = second;
    timers->flood_count = 0;
  }
  return __sync_fetch_and_add(&timers->flood_count, 1) < count_max;
}

/// Rewrites an ARP request for a service frontend into its reply, like `Conntrack.answerARP`.
/// Returns whether it did.
static __always_inline int answer_for_frontend(struct __sk_buff* buffer, struct arp* arp) {
  __u32 sought = address_at(arp->target_address);
  __u64 target = (__u64)sought << 32 | 1;
  if (arp->operation != bpf_htons(1) || sought == address_at(arp->sender_address) ||
      !bpf_map_lookup_elem(&targets, &target))
    return 0;
  arp->operation = bpf_htons(2);
  for (int index = 0; index < 3; index++) {
    arp->destination[index] = arp->target[index] = arp->sender[index];
    __u16 word = FRONTEND_STATION >> (32 - 16 * index);
    arp->source[index] = arp->sender[index] = bpf_htons(word);
  }
  for (int index = 0; index < 2; index++) {
    __u16 word = arp->target_address[index];
    arp->target_address[index] = arp->sender_address[index];
    arp->sender_address[index] = word;
  }
  return !bpf_skb_store_bytes(buffer, 0, arp, sizeof *arp, 0);
}

/// Rewrites the sender of a port's ARP request, like `IsolateStage.selectARPSender`. Global so that
/// it is verified once.
__attribute__((noinline)) int select_arp_sender(struct __sk_buff* buffer, __u32 port, __u32 sender,
                                                __u32 target) {
  struct cprograms_guard* guard = find(&guards, port);
  if (!guard || !matches(&guard->addresses, sender, ~0ull))
    return 0;
  struct cprograms_pattern best = {};
  for (__u32 index = 0; index < CPROGRAMS_PATTERN_COUNT && index < guard->addresses.count;
       index++) {
    struct cprograms_pattern subnet = guard->addresses.at[index];
    if (!((target ^ subnet.value) & subnet.mask) && subnet.mask > best.mask)
      best = subnet;
  }
  __be32 address = bpf_htonl(best.value);
  if ((sender ^ best.value) & best.mask)
    bpf_skb_store_bytes(buffer, __builtin_offsetof(struct arp, sender_address), &address, 4, 0);
  return 0;
}

/// Validates an ARP frame from location `origin` on port `from`, and learns its sender.
///
/// This function and `spread_arp` are global so that each is verified once, and separate to stay
/// within the BPF stack limit.
__attribute__((noinline)) int judge_arp(struct __sk_buff* buffer, __u32 origin, __u32 from,
                                        __u64 lapse) {
  __u32 start = origin & IS_ENDPOINT ? outer_length(buffer) : 0, length = buffer->len - start;
  struct cprograms_guard* guard = find(&guards, from);
  __u32 entrance = interface_for(from, length);
  struct arp arp;
  if (!guard || !entrance || buffer->vlan_present || length > ARP_LENGTH_MAX ||
      bpf_skb_load_bytes(buffer, start, &arp, sizeof arp) || arp.type != bpf_htons(ETH_P_ARP) ||
      arp.hardware != bpf_htons(1) || arp.protocol != bpf_htons(ETH_P_IP) ||
      arp.lengths != bpf_htons(0x0604))
    return ARP_REFUSED;
  __u64 source = station_at(arp.source);
  __u32 sender = address_at(arp.sender_address);
  // As in `IsolateStage`. An ARP probe has a zero sender address (RFC 5227, section 2.1.1).
  if (guard->station && (guard->station != source || guard->station != station_at(arp.sender) ||
                         (sender && !matches(&guard->addresses, sender, ~0ull))))
    return ARP_REFUSED;
  // Bridges never forward these reserved addresses (IEEE 802.1Q, table 8-1).
  if (station_at(arp.destination) >> 4 == 0x0180c200000 || !learn(source, origin, lapse))
    return ARP_REFUSED;
  if (!start && arp.operation == bpf_htons(1))
    select_arp_sender(buffer, from, sender, address_at(arp.target_address));
  if (start || !answer_for_frontend(buffer, &arp))
    return ARP_PASSES;
  bpf_clone_redirect(buffer, entrance, 0);
  return ARP_ANSWERED;
}

/// Forwards or floods a validated frame, never from one remote host to another. Always returns 0.
__attribute__((noinline)) int spread_arp(struct __sk_buff* buffer, __u32 from, __u32 underlay,
                                         __u64 lapse) {
  __u32 start = from == underlay ? outer_length(buffer) : 0;
  __u16 ethernet[ETH_HLEN / 2], sender[2];
  if (bpf_skb_load_bytes(buffer, start, ethernet, sizeof ethernet) ||
      bpf_skb_load_bytes(buffer, start + __builtin_offsetof(struct arp, sender_address), sender,
                         sizeof sender))
    return 0;
  struct passage passage = {buffer, buffer->len - start, address_at(sender), from, underlay};
  if (ethernet[6] == bpf_htons(ETH_P_IPV6))
    passage.sender = discovery_sender(buffer, start);
  __u32 to = guessed_location(station_at(ethernet), lapse);
  int is_flood = to == ~0u;
  if (is_flood && !may_flood(from, start ? OUTER_FLOOD_COUNT_MAX : FLOOD_COUNT_MAX))
    return 0;
  // The kernel refuses to shrink an IPv6 packet below the IPv6 header length.
  if (start == CPROGRAMS_IPV6_OUTER_LENGTH && bpf_skb_change_proto(buffer, bpf_htons(ETH_P_IP), 0))
    return 0;
  if (start && (bpf_skb_adjust_room(buffer, -CPROGRAMS_OUTER_LENGTH, BPF_ADJ_ROOM_MAC, 0) ||
                bpf_skb_store_bytes(buffer, 0, ethernet, sizeof ethernet, 0)))
    return 0;
  buffer->mark = 0;
  if (is_flood)
    bpf_for_each_map_elem(&interfaces, copy_to_port, &passage, 0);
  else if (!(to & IS_ENDPOINT))
    return copy_to_port(0, 0, &to, &passage);
  if (start)
    return 0;
  passage.sum = sum_between(buffer, 0, passage.length);
  if (bpf_skb_change_head(buffer, CPROGRAMS_OUTER_LENGTH, 0))
    return 0;
  struct cprograms_path* path = find(&ways, to);
  if (path)
    return copy_to_host(0, 0, path, &passage);
  if (is_flood)
    bpf_for_each_map_elem(&ways, copy_to_host, &passage, 0);
  if (bpf_skb_change_head(buffer, CPROGRAMS_IPV6_OUTER_LENGTH - CPROGRAMS_OUTER_LENGTH, 0))
    return 0;
  if (!is_flood)
    return copy_to_ipv6_host(0, &to, 0, &passage);
  bpf_for_each_map_elem(&ipv6_ways, copy_to_ipv6_host, &passage, 0);
  return 0;
}

/// Switches an ARP or NDP frame, which is encapsulated if `origin` is remote. Returns true if it
/// was handled; the caller must then drop the original, since clones were sent.
static __always_inline int switch_arp(struct __sk_buff* buffer, __u32 origin, __u32 underlay,
                                      __u64 lapse) {
  __u32 from = origin & IS_ENDPOINT ? underlay : origin;
  enum arp_verdict verdict = judge_arp(buffer, origin, from, lapse);
  __u32 entrance = interface_for(from, DISCOVERY_LENGTH);
  if (verdict == ARP_REFUSED && entrance && !buffer->vlan_present) {
    __u32 start = origin & IS_ENDPOINT ? outer_length(buffer) : 0;
    verdict = judge_discovery(buffer, start, origin, from, lapse);
    if (verdict == ARP_ANSWERED)
      bpf_clone_redirect(buffer, entrance, 0);
  }
  if (verdict == ARP_PASSES)
    spread_arp(buffer, from, underlay, lapse);
  return verdict != ARP_REFUSED;
}

/// Rewrites a neighbour's probe or beacon into a reply. Returns whether it did.
///
/// Replies are never answered, so two hosts without daemons cannot loop.
__attribute__((noinline)) int answer_probe(struct __sk_buff* buffer, __u32 origin) {
  __u32 start = outer_length(buffer);
  struct cprograms_ipv6_path* other = find(&ipv6_ways, origin);
  struct cprograms_path* path = start == CPROGRAMS_OUTER_LENGTH ? find(&ways, origin)
                                : other                         ? &other->common
                                                                : 0;
  struct __attribute__((packed, aligned(8))) {
    __u16 unused, ethernet[7];
    __be64 number;
  } inner = {};
  __u32 length = buffer->len - start, size = ETH_HLEN + sizeof inner.number;
  if (!path || !path->peer || bpf_skb_load_bytes(buffer, start, inner.ethernet, size))
    return 0;
  __u64 number = bpf_be64_to_cpu(inner.number);
  if (station_at(inner.ethernet) || station_at(&inner.ethernet[3]) || inner.ethernet[6] ||
      (number != CPROGRAMS_PROBE && number != CPROGRAMS_BEACON))
    return 0;
  inner.number = bpf_cpu_to_be64(CPROGRAMS_ANSWER);
  if (bpf_skb_store_bytes(buffer, start, inner.ethernet, size, 0))
    return 0;
  if (start == CPROGRAMS_IPV6_OUTER_LENGTH) {
    int sum = sum_between(buffer, start, buffer->len);
    return sum >= 0 &&
           !write_ipv6_outer(buffer, origin, (__u32)sum << 16 | length, FLOWLESS_PORT, 0);
  }
  struct outer outer;
  fill(&outer, path, length, 0);
  outer.udp.source = bpf_htons(FLOWLESS_PORT);
  return !bpf_skb_store_bytes(buffer, 0, outer.ethernet, CPROGRAMS_OUTER_LENGTH, 0);
}
