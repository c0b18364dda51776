// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
//
// Computes the outer UDP source port exactly as `flowHash` and `outerSourcePort` do in
// Sources/Shared/Wire/FlowHash.swift. With the kernel's hash, a flow's ECMP path and RSS queue
// would change whenever a worker forwarded one of its frames.
#pragma once

#include "segments.h"
#include "tables.h"

// Must match `FlowHashConstants`.
#define KEY_FRAME 0x6a09e667f3bcc909
#define KEY_ADDRESSES 0xbb67ae8584caa73b
#define KEY_MORE_ADDRESSES 0x3c6ef372fe94f82b
#define KEY_TRANSPORT 0xa54ff53a5f1d36f1

/// XORs the halves of the 128-bit product. BPF has no multiply-high instruction.
static __always_inline __u64 mix(__u64 left, __u64 right) {
  __u64 left_low = (__u32)left, right_low = (__u32)right;
  __u64 first = (left >> 32) * right_low + (left_low * right_low >> 32);
  __u64 second = left_low * (right >> 32) + (__u32)first;
  return ((left >> 32) * (right >> 32) + (first >> 32) + (second >> 32)) ^ left * right;
}

/// A frame's headers, padded so that the IP addresses are 8-byte aligned.
union flow_head {
  struct {
    __u16 unused[3];
    __u16 words[17];
  } ipv4;
  struct {
    __u16 unused;
    __u16 words[27];
  } ipv6;
  __u64 quads[7];
};

enum { FRAGMENT_SLOT_COUNT = 1024 };

/// The ports of recent first fragments, as in `FragmentPorts`.
MAP(fragment_ports, BPF_MAP_TYPE_ARRAY, 0, FRAGMENT_SLOT_COUNT, __u32, __u64);

/// The last step of `FlowHashInput.hash`. `rest` holds the ports and part of the source MAC.
static __always_inline __u32 finish_hash(__u64 stations, __u64 addresses, __u64 rest) {
  __u64 mixed = mix(stations ^ rest * KEY_TRANSPORT ^ KEY_FRAME, addresses ^ KEY_ADDRESSES);
  return mixed ^ mixed >> 32;
}

/// Returns the outer source port for an unencapsulated frame, in host byte order. It matches the
/// workers' for SHAPE_KNOWN frames. Global so that it is verified once.
__attribute__((noinline)) int outer_source_port(struct __sk_buff* buffer) {
  union flow_head head;
  const __u16* words = head.ipv4.words;
  if (load(buffer, 0, head.ipv4.words, sizeof head.ipv4.words))
    return 0xc000;
  __u64 stations = words[0] | (__u64)words[1] << 16 | (__u64)words[2] << 32 | (__u64)words[3] << 48;
  __u64 source = words[4] | (__u64)words[5] << 16, type = bpf_ntohs(words[6]);
  __u64 addresses = head.quads[4];
  __u32 protocol = bpf_ntohs(words[11]) & 0xff;
  __u32 payload = ETH_HLEN + (bpf_ntohs(words[7]) >> 8 & 15) * 4;
  // The more-fragments flag and the offset, in the layout of IPv4.
  __u32 fragment = bpf_ntohs(words[10]) & FRAGMENT_BITS, identification = bpf_ntohs(words[9]);
  if (type == ETH_P_IPV6) {
    if (load(buffer, 0, head.ipv6.words, sizeof head.ipv6.words))
      return 0xc000;
    addresses =
        mix(bpf_be64_to_cpu(head.quads[3]), bpf_be64_to_cpu(head.quads[4]) ^ KEY_ADDRESSES) ^
        mix(bpf_be64_to_cpu(head.quads[5]) ^ KEY_TRANSPORT,
            bpf_be64_to_cpu(head.quads[6]) ^ KEY_MORE_ADDRESSES);
    protocol = bpf_ntohs(head.ipv6.words[10]) >> 8;
    payload = sizeof head.ipv6.words;
    fragment = 0;
    if (protocol == IPPROTO_FRAGMENT && !bpf_skb_load_bytes(buffer, payload, head.quads, 8)) {
      __u64 header = bpf_be64_to_cpu(head.quads[0]);
      protocol = header >> 56;
      fragment = 0x2000 | (header >> 35 & 0x1fff);
      identification = header;
      payload += 8;
    }
  } else if (type != ETH_P_IP) {
    addresses = protocol = fragment = 0;
  }
  addresses ^= (type << 8 | protocol) << 13;
  __u64 rest = source << 32;
  __u16* ports = head.ipv4.words;
  if (!(fragment & 0x1fff) && (protocol == IPPROTO_TCP || protocol == IPPROTO_UDP) &&
      !load(buffer, payload, ports, 4))
    rest |= ports[0] | (__u64)ports[1] << 16;
  if (fragment) {
    __u64 key = finish_hash(stations, addresses, rest >> 32 << 32) ^ identification;
    volatile __u64* slot = find(&fragment_ports, key % FRAGMENT_SLOT_COUNT);
    __u64 entry = slot ? *slot : 0;
    if (slot && !(fragment & 0x1fff))
      *slot = key << 32 | (__u32)rest;
    else if (entry >> 32 == key)
      rest |= (__u32)entry;
  }
  return 0xc000 | finish_hash(stations, addresses, rest) >> 18;
}
