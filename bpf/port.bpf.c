// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
//
// The XDP program on a container's host-side veth, which redirects every frame to AF_XDP.
//
// The host must never see these frames, even while no daemon runs, so without a socket they are
// dropped and counted.

#include "maps.h"

/// A per-CPU count of frames dropped for lack of a socket, at key 0.
struct {
  __uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
  __uint(max_entries, 1);
  __type(key, __u32);
  __type(value, __u64);
} missed SEC(".maps");

/// Needs no atomics, because the counter is per CPU.
static __always_inline void count_missed(void) {
  __u32 first = 0;
  __u64* count = bpf_map_lookup_elem(&missed, &first);
  if (count)
    *count += 1;
}

// The loader enables multi-buffer XDP if the kernel supports it.
SEC("xdp")
int weft_port(struct xdp_md* frame) {
  int verdict = bpf_redirect_map(&sockets, frame->rx_queue_index, XDP_DROP);
  if (verdict != XDP_REDIRECT)
    count_missed();
  return verdict;
}

char program_license[] SEC("license") = "Dual BSD/GPL";
