// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
//
// Parses a frame, possibly GSO or GRO, for its addresses, segment count and lengths. Headers are
// copied because NICs may leave them outside the skb's linear data.
#pragma once

#include <linux/in6.h>

#include "parsing.h"

/// The parsed metadata of an IPv4 or IPv6 frame.
struct segments {
  /// MAC addresses, as `MACAddress.bits`.
  __u64 source;
  __u64 destination;
  /// The segment count, total bytes and longest segment. For a SYN, `longest` reflects the MSS, so
  /// that SYNs that need clamping are punted.
  __u32 count;
  __u32 bytes;
  __u32 longest;
  __u8 is_ipv6 : 1;
  /// An ICMPv6 echo request or reply.
  __u8 is_echo : 1;
  /// UDP to a port of DHCP or DHCPv6.
  __u8 is_dhcp : 1;
  /// DSCP and ECN.
  __u8 traffic_class;
  /// The IP protocol or IPv6 next header.
  __u8 protocol;
  /// Whether the TCP SYN flag is set.
  __u8 is_syn;
  /// The IPv4 source address, or the high half of the IPv6 one, in host byte order.
  __u64 sender;
  /// The low half of the IPv6 source address.
  __u64 sender_low;
  /// When the daemon stopped, or 0 if it is running. Set by the caller of `measure`.
  __u64 lapse;
};

enum shape {
  /// The frame was parsed completely.
  SHAPE_KNOWN,
  /// Non-IP, multicast, malformed or unsupported headers, or UDP GSO or GRO.
  SHAPE_OTHER,
};

/// Copies frame bytes to a 2-byte-aligned buffer, avoiding a helper call for linear data. Returns 0
/// on success.
static __always_inline int load(struct __sk_buff* buffer, __u32 start, __u16* target,
                                __u32 length) {
  if (!__builtin_constant_p(start)) {
    // The Linux 6.1 verifier loses the range of spilled values. All headers end far earlier.
    barrier_var(start);
    start &= 0xfff;
  }
  const __u16* source = (void*)(long)buffer->data + start;
  if ((void*)source + length > (void*)(long)buffer->data_end)
    return bpf_skb_load_bytes(buffer, start, target, length);
  __builtin_memcpy(target, source, length);
  return 0;
}

static __always_inline __u64 station_at(const __u16* words) {
  return (__u64)bpf_ntohs(words[0]) << 32 | (__u64)bpf_ntohs(words[1]) << 16 | bpf_ntohs(words[2]);
}

static __always_inline __u64 half_at(const __u16* words) {
  return station_at(words) << 16 | bpf_ntohs(words[3]);
}

static __always_inline int has_prefix(const struct cprograms_cluster_prefix* prefix, __u64 high,
                                      __u64 low) {
  return prefix->high && high == prefix->high && !((low ^ prefix->low) >> 32);
}

/// Parses the frame at offset `start`, which extends to the end of the skb.
///
/// Global so that it is verified once. Inlined, each of its paths makes the verifier of Linux 6.1
/// walk the rest of the caller again, which exceeds the limit of a million instructions.
__attribute__((noinline)) enum shape measure(struct __sk_buff* buffer, __u32 start,
                                             struct segments* found) {
  // Up to the end of the IPv4 source address, or the middle of the IPv6 one.
  __u16 words[15];
  if (!found || start > CPROGRAMS_IPV6_OUTER_LENGTH || load(buffer, start, words, sizeof words))
    return SHAPE_OTHER;
  const __u8* ip = (const __u8*)&words[7];
  __u32 length = buffer->len - start, headers, stated, protocol;
  int is_ip;
  if (words[6] == bpf_htons(ETH_P_IP)) {
    is_ip = (__u8)(ip[0] - 0x45) <= 0x4f - 0x45;
    headers = ETH_HLEN + (ip[0] & 15) * 4;
    stated = ETH_HLEN + bpf_ntohs(words[8]);
    // Only the first fragment has the next header.
    protocol = words[10] & bpf_htons(0x1fff) ? 0 : ip[9];
  } else if (words[6] == bpf_htons(ETH_P_IPV6)) {
    is_ip = ip[0] >> 4 == 6;
    headers = ETH_HLEN + 40;
    stated = headers + bpf_ntohs(words[9]);
    protocol = ip[6];
  } else {
    return SHAPE_OTHER;
  }
  *found = (struct segments){station_at(&words[3]), station_at(words), 1, length, length};
  found->is_ipv6 = words[6] == bpf_htons(ETH_P_IPV6);
  found->protocol = protocol;
  found->traffic_class = bpf_ntohs(words[7]) >> (found->is_ipv6 ? 4 : 0);
  found->sender = half_at(&words[11]);
  if (!found->is_ipv6)
    found->sender &= 0xffffffff;
  __u32 size = buffer->gso_size;
  // BIG TCP has a length field of 0.
  if (size && length > ETH_HLEN + 0xffff && stated == (found->is_ipv6 ? headers : ETH_HLEN))
    stated = length;
  if (size && stated != length)
    return SHAPE_OTHER;
  // Check the IP length, so that padding is not mistaken for a header (RFC 1858, section 3).
  __u32 needed = headers + (protocol == IPPROTO_TCP ? 20 : protocol == IPPROTO_UDP ? 8 : 0);
  if (!is_ip || stated < needed || stated > length || words[0] & bpf_htons(GROUP_BIT << 8))
    return SHAPE_OTHER;
  if (found->is_ipv6) {
    if (load(buffer, start + sizeof words, words, 8))
      return SHAPE_OTHER;
    found->sender_low = half_at(words);
    found->is_echo = protocol == IPPROTO_ICMPV6 && stated >= headers + 8 &&
                     !load(buffer, start + headers, words, 2) && bpf_ntohs(words[0]) >> 9 == 64;
  }
  if (protocol == IPPROTO_TCP) {
    // The data offset and the flags (RFC 9293, section 3.1).
    __u16 tcp;
    if (load(buffer, start + headers + 12, &tcp, sizeof tcp))
      return SHAPE_OTHER;
    if (bpf_ntohs(tcp) & 2) {
      found->is_syn = 1;
      // All common stacks put the MSS option first (RFC 9293, section 3.2).
      __u16 option[2];
      if (size || bpf_skb_load_bytes(buffer, start + headers + 20, option, sizeof option) ||
          option[0] != bpf_htons(0x0204))
        return SHAPE_OTHER;
      __u32 asked = headers + 20 + bpf_ntohs(option[1]);
      found->longest = asked > length ? asked : length;
    }
    headers += (bpf_ntohs(tcp) >> 12) * 4;
  } else if (size) {
    // A non-TCP GSO packet may be a nested tunnel, whose header length is unknown.
    return SHAPE_OTHER;
  } else if (protocol == IPPROTO_UDP) {
    __u16 port;
    if (load(buffer, start + headers + 2, &port, sizeof port))
      return SHAPE_OTHER;
    found->is_dhcp = (__u16)(bpf_ntohs(port) - (found->is_ipv6 ? 546 : 67)) < 2;
  }
  if (size && length > headers + size) {
    found->count = (length - headers + size - 1) / size;
    found->bytes = length + (found->count - 1) * headers;
    found->longest = headers + size;
  }
  return SHAPE_KNOWN;
}
