// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
//
// ECN in a tunnel (RFC 6040), as `TrafficClass`.
#pragma once

#include "segments.h"

/// The values of the ECN field (RFC 3168, section 5).
enum { NOT_ECT, ECT_1, ECT_0, CE, ECN_MASK = 3 };

/// Returns the traffic class after decapsulation, as `TrafficClass.behind` does.
static __always_inline __u8 class_behind(__u8 outer, __u8 inner) {
  if ((outer & ECN_MASK) == CE)
    return inner & ECN_MASK ? inner | CE : inner;
  return (outer & ECN_MASK) == ECT_1 && (inner & ECN_MASK) == ECT_0 ? inner ^ ECN_MASK : inner;
}

/// Sets the traffic class of the frame at offset `start`. Returns 0 on success.
static __always_inline int set_class(struct __sk_buff* buffer, __u32 start,
                                     const struct segments* frames, __u8 class) {
  __u8 change = class ^ frames->traffic_class;
  __be16 old;
  if (!change)
    return 0;
  if (bpf_skb_load_bytes(buffer, start + ETH_HLEN, &old, sizeof old))
    return 1;
  __be16 new = old ^ bpf_htons(frames->is_ipv6 ? change << 4 : change);
  if (frames->is_ipv6)
    return bpf_skb_store_bytes(buffer, start + ETH_HLEN, &new, sizeof new, BPF_F_RECOMPUTE_CSUM);
  return bpf_l3_csum_replace(buffer, start + ETH_HLEN + 10, old, new, sizeof new) ||
         bpf_skb_store_bytes(buffer, start + ETH_HLEN, &new, sizeof new, 0);
}
