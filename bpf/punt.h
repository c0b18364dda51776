// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
//
// Per-port quotas on the punt queue to the workers (`PuntBacklogs`).
#pragma once

#include "tables.h"

#define BACKLOG_WORDS (sizeof(struct cprograms_backlog) / sizeof(__u64))

MAP(backlogs, BPF_MAP_TYPE_ARRAY, BPF_F_MMAPABLE,
    CPROGRAMS_PORT_COUNT + CPROGRAMS_SENT_MARK_COUNT / BACKLOG_WORDS, __u32,
    struct cprograms_backlog);

enum {
  /// The maximum backlog per port, in KiB.
  SHARE = 8192,
  /// The minimum charge for a flooded frame, in KiB, since its copies delay other ports.
  FLOOD_COST = 8,
  POSITION_MASK = (1 << 20) - 1,
  /// The bit offset of the queue position in the skb mark.
  POSITION_SHIFT = 12,
};

/// Charges `cost` KiB to a port. Returns the queue position, shifted for the skb mark.
static __always_inline __u32 advance(volatile struct cprograms_backlog* backlog, __u32 cost) {
  return ((__sync_fetch_and_add(&backlog->punted, cost) + cost) & POSITION_MASK) << POSITION_SHIFT;
}

/// Like `advance`, but returns -1 if the port is over its quota.
static __always_inline __s64 book(__u32 port, __u32 cost) {
  volatile struct cprograms_backlog* backlog = find(&backlogs, port);
  if (!backlog)
    return -1;
  if (((backlog->punted - backlog->known) & POSITION_MASK) >= SHARE) {
    backlog->known = backlog->drawn;
    if (((backlog->punted - backlog->known) & POSITION_MASK) >= SHARE) {
      // Let one frame through per clock tick, in case the whole backlog was lost.
      __u64 now = bpf_ktime_get_coarse_ns();
      if (backlog->probe_time == now) {
        __sync_fetch_and_add(&backlog->refused, 1);
        return -1;
      }
      backlog->probe_time = now;
    }
  }
  return advance(backlog, cost);
}
