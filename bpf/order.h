// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
//
// Prevents reordering when a flow moves from a worker to the fast path, much as RFS does: after one
// punt, the flow stays punted until a worker has sent its last queued frame.
#pragma once

#include "punt.h"

enum {
  FLOW_COUNT = 8192,
  /// The limit on punting a flow only for ordering. Otherwise a busy flow would never return to the
  /// fast path.
  ORDER_NANOSECONDS = 100000000,
};

/// The most recently punted frame of a flow.
struct punted {
  /// The flow ID from `flow_at`.
  __u32 flow;
  __u32 mark;
  /// When this entry expires, in CLOCK_MONOTONIC nanoseconds.
  __u64 end;
};

/// Indexed by flow hash. On a collision, the newer flow wins.
MAP(last_punted, BPF_MAP_TYPE_ARRAY, 0, FLOW_COUNT, __u32, struct punted);

/// Builds a flow ID from a port index and a 16-bit hash.
static __always_inline __u32 flow_at(__u32 port, __u32 hash) { return port << 16 | hash; }

static __always_inline struct punted* last_of(__u32 flow) {
  return find(&last_punted, (flow * 0x9e3779b1 >> 16) % FLOW_COUNT);
}

/// Whether a worker has sent the frame with this mark (see `PuntBacklogs.recordSent`).
static __always_inline int is_sent(__u32 mark) {
  __u32 slot = ((mark >> POSITION_SHIFT) + (mark & 0xfff) * 613) % CPROGRAMS_SENT_MARK_COUNT;
  volatile __u64* words = find(&backlogs, CPROGRAMS_PORT_COUNT + slot / BACKLOG_WORDS);
  return !words || words[slot % BACKLOG_WORDS] == mark;
}

/// Whether the port may have frames queued for a worker. If not, flow hashing can be skipped.
static __always_inline int has_punted(__u32 port, __u64 now) {
  struct cprograms_backlog* backlog = find(&backlogs, port);
  return backlog && now < backlog->order_end;
}

/// Whether forwarding a frame now could overtake a punted frame of the same flow.
static __always_inline int would_overtake(__u32 flow, __u64 now) {
  struct punted* last = last_of(flow);
  if (!last || last->flow != flow || now >= last->end)
    return 0;
  if (!is_sent(last->mark))
    return 1;
  last->end = 0;
  return 0;
}

/// Records a punted frame. `is_follower` means that it was punted only to preserve order.
static __always_inline void note_punted(__u32 flow, __u32 position, int is_follower, __u64 now) {
  __u32 port = flow >> 16;
  struct cprograms_backlog* backlog = find(&backlogs, port);
  struct punted* last = last_of(flow);
  if (!backlog || !last)
    return;
  last->flow = flow;
  last->mark = position | (port + 1);
  if (!is_follower)
    last->end = backlog->order_end = now + ORDER_NANOSECONDS;
}
