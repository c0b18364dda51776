// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
//
// Each container's share of the queue that leads to the workers (`PuntBacklogs`).
#pragma once

#include "tables.h"

#define BACKLOG_WORDS (sizeof(struct cprograms_backlog) / sizeof(__u64))

MAP(backlogs, BPF_MAP_TYPE_ARRAY, BPF_F_MMAPABLE,
    CPROGRAMS_PORT_COUNT + CPROGRAMS_SENT_MARK_COUNT / BACKLOG_WORDS, __u32,
    struct cprograms_backlog);

enum {
  /// KiB that a port may have waiting.
  SHARE = 8192,
  /// KiB that a frame which is flooded counts as at least: others wait for all of its copies.
  FLOOD_COST = 8,
  POSITION_MASK = (1 << 20) - 1,
  /// Where a mark has the position.
  POSITION_SHIFT = 12,
};

/// Adds `cost` KiB to what a port has punted; returns the upper bits of the frame's mark.
static __always_inline __u32 advance(volatile struct cprograms_backlog* backlog, __u32 cost) {
  return ((__sync_fetch_and_add(&backlog->punted, cost) + cost) & POSITION_MASK) << POSITION_SHIFT;
}

/// The same within the port's share; -1 beyond it.
static __always_inline __s64 book(__u32 port, __u32 cost) {
  volatile struct cprograms_backlog* backlog = find(&backlogs, port);
  if (!backlog)
    return -1;
  if (((backlog->punted - backlog->known) & POSITION_MASK) >= SHARE) {
    backlog->known = backlog->drawn;
    if (((backlog->punted - backlog->known) & POSITION_MASK) >= SHARE) {
      // One passes in each tick of the clock, as all that seem to wait may have been lost.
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
