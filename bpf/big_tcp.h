// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
//
// BIG TCP: GSO packets of more than 64 KiB, whose IP and UDP length fields are 0.
#pragma once

#include "tables.h"

MAP(big_tcp, BPF_MAP_TYPE_ARRAY, 0, 1, __u32, struct cprograms_big_tcp);

/// Returns the value of a 16-bit length field for `length` bytes.
static __always_inline __u16 length_field(__u32 length) { return length > 0xffff ? 0 : length; }

/// Whether the kernel supports such packets in UDP tunnels.
static __always_inline int tunnels_big_tcp(void) {
  struct cprograms_big_tcp* state = find(&big_tcp, 0);
  return state && state->is_tunnelled;
}

/// Records for the status that a port's packet is punted because of its size.
static __always_inline void note_big_tcp(__u32 port, __u64 now) {
  struct cprograms_big_tcp* state = find(&big_tcp, 0);
  if (state && state->punt_time != now) {
    state->punt_time = now;
    state->port = port;
  }
}
