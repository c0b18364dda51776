// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
//
// Header parsing for XDP. Each function bounds-checks against the frame's linear data; frames whose
// headers extend past it are left to the host.
#pragma once

#include <linux/bpf.h>
#include <linux/if_ether.h>
#include <linux/in.h>
#include <linux/ip.h>
#include <linux/ipv6.h>
#include <linux/udp.h>

#include <bpf/bpf_endian.h>
#include <bpf/bpf_helpers.h>

#include "cprograms_layout.h"

/// "More fragments" and the fragment offset (RFC 791, section 3.1); don't-fragment is not in it.
#define FRAGMENT_BITS 0x3FFF

/// The group bit of the first octet: multicast, and broadcast as one case of it.
#define GROUP_BIT 0x01

/// Returns an IPv6 address's `UnderlayAddress.digest` in network byte order.
static __always_inline __be32 digest_of(const struct in6_addr* address) {
  const __be32* words = address->in6_u.u6_addr32;
  __u64 high = (__u64)bpf_ntohl(words[0]) << 32 | bpf_ntohl(words[1]);
  __u64 low = (__u64)bpf_ntohl(words[2]) << 32 | bpf_ntohl(words[3]);
  return bpf_htonl((high * 0x9e3779b97f4a7c15 ^ low) * 0x9e3779b97f4a7c15 >> 32);
}

/// Returns the IPv4 header of an untagged unicast frame, or NULL.
static __always_inline struct iphdr* find_ipv4(void* data, void* data_end) {
  struct ethhdr* ethernet = data;
  if ((void*)(ethernet + 1) > data_end)
    return 0;
  if (ethernet->h_dest[0] & GROUP_BIT)
    return 0;
  if (ethernet->h_proto != bpf_htons(ETH_P_IP))
    return 0;
  struct iphdr* ip = (void*)(ethernet + 1);
  if ((void*)(ip + 1) > data_end)
    return 0;
  return ip;
}

/// Returns the IPv4 payload, or NULL for a fragment or a payload shorter than `length`.
static __always_inline void* find_content(struct iphdr* ip, __u32 length, void* data_end) {
  __u32 header_length = ip->ihl * 4;
  if (ip->version != 4 || header_length < sizeof(*ip))
    return 0;
  if (ip->frag_off & bpf_htons(FRAGMENT_BITS))
    return 0;
  if (bpf_ntohs(ip->tot_len) < header_length + length)
    return 0;
  void* content = (void*)ip + header_length;
  if (content + length > data_end)
    return 0;
  return content;
}

/// Extracts the UDP destination address and port. Returns 0 if fragmented or truncated.
static __always_inline int find_destination(struct iphdr* ip, void* data_end,
                                            struct cprograms_overlay_address* destination) {
  struct udphdr* udp = find_content(ip, sizeof(*udp), data_end);
  if (!udp)
    return 0;
  destination->address = ip->daddr;
  destination->port = udp->dest;
  destination->zero = 0;
  return 1;
}

/// Extracts an ESP packet's destination address and SPI. Returns 0 if fragmented or truncated.
static __always_inline int find_association(struct iphdr* ip, void* data_end,
                                            struct cprograms_security_association* association) {
  struct ip_esp_hdr* esp = find_content(ip, sizeof(*esp), data_end);
  if (!esp)
    return 0;
  association->address = ip->daddr;
  association->identifier = esp->spi;
  return 1;
}
