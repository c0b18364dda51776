// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
//
// Keeps a flow in order when it changes from a worker to the kernel, as RFS does when one changes
// its processor: its frames follow one that was punted until a worker has sent the last of them.
#pragma once

#include "punt.h"

enum {
  FLOW_COUNT = 8192,
  /// How long frames follow one that had to be punted. A flow that leaves its worker no pause would
  /// else stay there for ever.
  ORDER_NANOSECONDS = 100000000,
};

/// The last frame of a flow that was punted.
struct punted {
  /// The flow's port, and a hash of its ends.
  __u32 flow;
  __u32 mark;
  /// Until then it may be with a worker, in nanoseconds of CLOCK_MONOTONIC.
  __u64 end;
};

/// By a hash of the flow; where two meet, the later one has the place.
MAP(last_punted, BPF_MAP_TYPE_ARRAY, 0, FLOW_COUNT, __u32, struct punted);

/// `hash` has 16 bits.
static __always_inline __u32 flow_at(__u32 port, __u32 hash) { return port << 16 | hash; }

static __always_inline struct punted* last_of(__u32 flow) {
  return find(&last_punted, (flow * 0x9e3779b1 >> 16) % FLOW_COUNT);
}

/// Whether a worker has sent the frame with this mark, as `PuntBacklogs.recordSent` tells.
static __always_inline int is_sent(__u32 mark) {
  __u32 slot = ((mark >> POSITION_SHIFT) + (mark & 0xfff) * 613) % CPROGRAMS_SENT_MARK_COUNT;
  volatile __u64* words = find(&backlogs, CPROGRAMS_PORT_COUNT + slot / BACKLOG_WORDS);
  return !words || words[slot % BACKLOG_WORDS] == mark;
}

/// Whether any flow of a port may have frames with a worker; if not, none needs its hash.
static __always_inline int has_punted(__u32 port, __u64 now) {
  struct cprograms_backlog* backlog = find(&backlogs, port);
  return backlog && now < backlog->order_end;
}

/// Whether a frame that is carried now could overtake one of its flow.
static __always_inline int would_overtake(__u32 flow, __u64 now) {
  struct punted* last = last_of(flow);
  if (!last || last->flow != flow || now >= last->end)
    return 0;
  if (!is_sent(last->mark))
    return 1;
  last->end = 0;
  return 0;
}

/// Notes a frame that is punted; `is_follower` if that is only for the order of its flow.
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
