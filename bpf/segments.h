// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
//
// What a tc program has to know of a frame that may stand for many (GSO, GRO): who sends to whom,
// and how many frames of which length it becomes. Bytes are copied out, as NICs leave headers in
// pages that a program cannot point into.
#pragma once

#include <linux/in6.h>

#include "parsing.h"

/// A frame with a packet of IPv4 or IPv6.
struct segments {
  /// The stations, as `MACAddress.bits`.
  __u64 source;
  __u64 destination;
  /// Frames that it stands for, all their bytes, and the bytes of the longest. A SYN is as long as
  /// the segments that it asks for, so that the engine gets those which it has to clamp.
  __u32 count;
  __u32 bytes;
  __u32 longest;
  /// Whether it is IPv6.
  __u8 is_ipv6 : 1;
  /// Whether it is an echo of ICMPv6, or asks for one.
  __u8 is_echo : 1;
  /// DSCP and ECN.
  __u8 traffic_class;
  /// What follows IP's header.
  __u8 protocol;
  /// Whether it opens a connection of TCP.
  __u8 is_syn;
  /// The source address, of IPv6 its first half, in the machine's byte order.
  __u64 sender;
  /// Of IPv6 its second half.
  __u64 sender_low;
  /// Since when no daemon runs, or 0; not measured, but set by whoever looks stations up.
  __u64 lapse;
};

/// What `measure` makes of a frame.
enum shape {
  /// All of `struct segments` is known.
  SHAPE_KNOWN,
  /// Another protocol, a frame for a group, headers that are damaged or not followed here, or
  /// several datagrams in one (UDP_SEGMENT, UDP_GRO).
  SHAPE_OTHER,
};

/// Copies bytes of a frame to an even address; 0 if it has them. Most need no call for that.
static __always_inline int load(struct __sk_buff* buffer, __u32 start, __u16* target,
                                __u32 length) {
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

/// Whether an address of IPv6 has the cluster's prefix.
static __always_inline int has_prefix(const struct cprograms_cluster_prefix* prefix, __u64 high,
                                      __u64 low) {
  return prefix->high && high == prefix->high && !((low ^ prefix->low) >> 32);
}

/// Reads the frame that begins at `start` and ends with the buffer.
static __always_inline enum shape measure(struct __sk_buff* buffer, __u32 start,
                                          struct segments* found) {
  // Ethernet, and IP up to the source address of one version and half that of the other.
  __u16 words[15];
  if (load(buffer, start, words, sizeof words))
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
  if (size && stated != length)
    return SHAPE_OTHER;
  // By the packet's own length: padding must not pass for a header (RFC 1858, section 3).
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
      // Every common stack has the segment size as its first option (RFC 9293, section 3.2).
      __u16 option[2];
      if (size || bpf_skb_load_bytes(buffer, start + headers + 20, option, sizeof option) ||
          option[0] != bpf_htons(0x0204))
        return SHAPE_OTHER;
      __u32 asked = headers + 20 + bpf_ntohs(option[1]);
      found->longest = asked > length ? asked : length;
    }
    headers += (bpf_ntohs(tcp) >> 12) * 4;
  } else if (size) {
    // A GSO packet that is not TCP may be a container's own tunnel, with headers that nobody tells.
    return SHAPE_OTHER;
  }
  if (size && length > headers + size) {
    found->count = (length - headers + size - 1) / size;
    found->bytes = length + (found->count - 1) * headers;
    found->longest = headers + size;
  }
  return SHAPE_KNOWN;
}
