// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
//
// Computes the outer UDP source port exactly as `flowHash` and `outerSourcePort` do in
// Sources/Shared/Wire/FlowHash.swift. With the kernel's hash, a flow's ECMP path and RSS queue
// would change whenever a worker forwarded one of its frames.
#pragma once

#include "segments.h"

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
  int is_fragment = words[10] & bpf_htons(FRAGMENT_BITS);
  if (type == ETH_P_IPV6) {
    if (load(buffer, 0, head.ipv6.words, sizeof head.ipv6.words))
      return 0xc000;
    addresses =
        mix(bpf_be64_to_cpu(head.quads[3]), bpf_be64_to_cpu(head.quads[4]) ^ KEY_ADDRESSES) ^
        mix(bpf_be64_to_cpu(head.quads[5]) ^ KEY_TRANSPORT,
            bpf_be64_to_cpu(head.quads[6]) ^ KEY_MORE_ADDRESSES);
    protocol = bpf_ntohs(head.ipv6.words[10]) >> 8;
    payload = sizeof head.ipv6.words;
    is_fragment = 0;
  }
  __u16 ports[2] = {};
  if (!is_fragment && (protocol == IPPROTO_TCP || protocol == IPPROTO_UDP) &&
      load(buffer, payload, ports, sizeof ports))
    return 0xc000;
  __u64 rest = (ports[0] | (__u64)ports[1] << 16 | source << 32) * KEY_TRANSPORT;
  __u64 mixed =
      mix(stations ^ rest ^ KEY_FRAME, addresses ^ (type << 8 | protocol) << 13 ^ KEY_ADDRESSES);
  return 0xc000 | (__u32)(mixed ^ mixed >> 32) >> 18;
}
