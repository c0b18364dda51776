// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
//
// Switches neighbour discovery (RFC 4861) for the cluster's prefix while no daemon runs, as for
// ARP. Only the common message formats are accepted.
#pragma once

#include "connections.h"
#include "switch.h"

/// A neighbour solicitation or advertisement. The link-layer address option may be absent.
struct discovery {
  __u16 unused;
  __u16 destination[3], source[3];
  __be16 type;
  __be32 version;
  __be16 length;
  __u8 next_header, hop_limit;
  __u16 sender[8], receiver[8];
  __u8 message, code;
  __be16 checksum;
  __be32 flags;
  __u16 target[8];
  __be16 option;
  __u16 station[3];
};

enum { SOLICITATION = 135, ADVERTISEMENT = 136, DISCOVERY_LENGTH = sizeof(struct discovery) - 2 };

/// The verdict on an ARP or neighbour discovery frame.
enum arp_verdict { ARP_REFUSED, ARP_ANSWERED, ARP_PASSES };

/// Returns the IPv4 address embedded in an IPv6 address, or 0 if the prefix differs.
static __always_inline __u32 embedded_in(const struct cprograms_cluster_prefix* prefix,
                                         const __u16* words) {
  return has_prefix(prefix, half_at(words), half_at(&words[4])) ? half_at(&words[4]) : 0;
}

/// Rewrites a solicitation for a service frontend into its reply, like `NDPMessage.advertise`.
static __always_inline int advertise_frontend(struct __sk_buff* buffer, struct discovery* frame) {
  for (int index = 0; index < 3; index++) {
    __u16 word = FRONTEND_STATION >> (32 - 16 * index);
    frame->destination[index] = frame->source[index];
    frame->source[index] = frame->station[index] = bpf_htons(word);
  }
  __builtin_memcpy(frame->receiver, frame->sender, sizeof frame->sender);
  __builtin_memcpy(frame->sender, frame->target, sizeof frame->sender);
  frame->message = ADVERTISEMENT;
  frame->checksum = 0;
  frame->flags = bpf_htonl(0x60000000);
  frame->option = bpf_htons(0x0201);
  __u32 sum = bpf_csum_diff(0, 0, (__be32*)frame->sender, 64, bpf_htonl(32 + IPPROTO_ICMPV6));
  sum = (sum & 0xffff) + (sum >> 16);
  frame->checksum = ~(sum + (sum >> 16));
  return !bpf_skb_store_bytes(buffer, 0, frame->destination, DISCOVERY_LENGTH, 0);
}

/// Like `judge_arp`, for neighbour discovery at offset `start`. Leaves any reply in the buffer.
__attribute__((noinline)) int judge_discovery(struct __sk_buff* buffer, __u32 start, __u32 origin,
                                              __u32 from, __u64 lapse) {
  struct cprograms_guard* guard = find(&guards, from);
  struct cprograms_guard_terms* terms = find(&guard_terms, 0);
  struct discovery frame = {};
  __u32 length = buffer->len - start;
  int has_option = length == DISCOVERY_LENGTH;
  if (!guard || !terms || (!has_option && length != DISCOVERY_LENGTH - 8) ||
      bpf_skb_load_bytes(buffer, start, frame.destination,
                         has_option ? DISCOVERY_LENGTH : DISCOVERY_LENGTH - 8) ||
      frame.type != bpf_htons(ETH_P_IPV6) || bpf_ntohs(frame.length) != length - 54 ||
      frame.next_header != IPPROTO_ICMPV6 ||
      (frame.message != SOLICITATION && frame.message != ADVERTISEMENT))
    return ARP_REFUSED;
  __u64 source = station_at(frame.source);
  __u32 sender = embedded_in(&terms->prefix, frame.sender);
  __u32 target = embedded_in(&terms->prefix, frame.target);
  int asks = frame.message == SOLICITATION;
  // Linux sends reachability probes from its link-local address.
  __u64 own = (source >> 24 ^ 0x020000) << 40 | 0xfffe000000 | (source & 0xffffff);
  int is_local = half_at(frame.sender) == 0xfe80ull << 48 && half_at(&frame.sender[4]) == own;
  if (!target || (asks ? !sender && !is_local : sender != target) ||
      (has_option && station_at(frame.station) != source))
    return ARP_REFUSED;
  if (guard->station && (guard->station != source ||
                         !matches(&guard->addresses, sender ?: target, sender ? ~0ull : 0)))
    return ARP_REFUSED;
  if (station_at(frame.destination) >> 4 == 0x0180c200000 || !learn(source, origin, lapse))
    return ARP_REFUSED;
  __u64 key = (__u64)target << 32 | 1;
  if (start || !asks || !has_option || !bpf_map_lookup_elem(&targets, &key))
    return ARP_PASSES;
  return advertise_frontend(buffer, &frame) ? ARP_ANSWERED : ARP_REFUSED;
}

/// Returns the IPv4 address that isolation treats as the sender of a validated NDP frame.
__attribute__((noinline)) int discovery_sender(struct __sk_buff* buffer, __u32 start) {
  __be16 first = 0;
  __be32 address = 0;
  bpf_skb_load_bytes(buffer, start + 22, &first, sizeof first);
  bpf_skb_load_bytes(buffer, start + (first == bpf_htons(0xfe80) ? 74 : 34), &address, 4);
  return bpf_ntohl(address);
}
