// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
//
// The tc program at the underlay's egress, which shows the lanes to the interface's qdisc.
//
// Lanes that are marked by TTL have the same addresses and ports (docs/internals/wire.md). fq_codel
// and cake select a queue by the skb hash, so the program adds the TTL to that. It changes no
// packet, and passes each one on to the next filter.

#include <linux/bpf.h>
#include <linux/if_ether.h>
#include <linux/in.h>
#include <linux/ip.h>
#include <linux/ipv6.h>
#include <linux/pkt_cls.h>

#include <bpf/bpf_endian.h>
#include <bpf/bpf_helpers.h>

enum { AF_PACKET = 17, FIRST_LANE_TTL = 64, LANE_COUNT = 64 };

/// Returns the TTL or hop limit of a UDP packet, and 0 for any other.
static __always_inline __u32 udp_ttl(struct __sk_buff* buffer) {
  union {
    struct iphdr ipv4;
    struct ipv6hdr ipv6;
  } header;
  if (bpf_skb_load_bytes(buffer, ETH_HLEN, &header, sizeof header.ipv4))
    return 0;
  if (buffer->protocol == bpf_htons(ETH_P_IP) && header.ipv4.protocol == IPPROTO_UDP)
    return header.ipv4.ttl;
  if (buffer->protocol == bpf_htons(ETH_P_IPV6) && header.ipv6.nexthdr == IPPROTO_UDP)
    return header.ipv6.hop_limit;
  return 0;
}

SEC("tc")
int weft_lanes(struct __sk_buff* buffer) {
  struct bpf_sock* sender = buffer->sk;
  if (!sender || sender->family != AF_PACKET)
    return TC_ACT_UNSPEC;
  __u32 lane = udp_ttl(buffer) - FIRST_LANE_TTL;
  // Multiples of the golden ratio differ in their top ten bits, which fq_codel uses, and in their
  // bottom ten, which cake uses. So the lanes to one peer never collide.
  if (lane && lane < LANE_COUNT)
    bpf_set_hash(buffer, bpf_get_hash_recalc(buffer) + lane * 0x9e3779b1);
  return TC_ACT_UNSPEC;
}

char program_license[] SEC("license") = "Dual BSD/GPL";
