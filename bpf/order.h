// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
//
// Prevents reordering when a flow moves from a worker to the fast path, much as RFS does: after one
// punt, the flow stays punted until a worker has sent its last queued frame.
//
// A flow that saturates its worker never gets there by itself. Once its queue overflows, its frames
// are dropped until the queue has drained. TCP would take that for severe congestion and restores
// the order itself, so TCP moves after a fixed time.
#pragma once

#include "punt.h"

enum {
  FLOW_COUNT = 8192,
  /// How long a flow waits for a worker that makes no progress, and TCP for any worker.
  ORDER_NANOSECONDS = 100000000,
};

/// The most recently punted frame of a flow.
struct punted {
  /// The flow ID from `flow_at`.
  __u32 flow;
  __u32 mark;
  /// When this entry expires, in CLOCK_MONOTONIC nanoseconds.
  __u64 end;
  /// Until this time, frames that would overtake are dropped instead of punted.
  __u64 drain_end;
  /// The index of the frame's `queue_pair`.
  __u32 pair;
  /// The worker's read position when `end` was set.
  __u32 drawn;
};

/// Indexed by flow hash. On a collision, the newer flow wins.
MAP(last_punted, BPF_MAP_TYPE_ARRAY, 0, FLOW_COUNT, __u32, struct punted);

static __always_inline struct punted* last_of(__u32 flow) {
  return find(&last_punted, (flow * 0x9e3779b1 >> 16) % FLOW_COUNT);
}

/// Whether the port may have frames queued for a worker. If not, flow hashing can be skipped.
static __always_inline int has_punted(__u32 port, __u64 now) {
  struct cprograms_port_timers* timers = find(&port_timers, port);
  return timers && now < timers->order_end;
}

/// Whether forwarding a frame now could overtake a punted frame of the same flow.
static __always_inline int would_overtake(__u32 flow, __u64 now) {
  struct punted* last = last_of(flow);
  if (!last || last->flow != flow || now >= last->end)
    return 0;
  struct queue_pair* queues = pair_at(last->pair);
  if (queues && !is_sent(queues, last->mark))
    return 1;
  last->end = 0;
  return 0;
}

/// Extends the wait of a flow that would overtake, provided that its worker makes progress. Returns
/// whether the frame must be dropped because the flow is draining. Global so that it is verified
/// once.
__attribute__((noinline)) int keep_waiting(__u32 flow, __u64 now) {
  struct punted* last = last_of(flow);
  if (!last)
    return 0;
  struct cprograms_port_timers* timers = find(&port_timers, flow >> 16);
  struct queue_pair* queues = pair_at(last->pair);
  volatile struct punt_queue* queue = queues ? queue_of(queues, last->mark) : 0;
  if (timers && queue && last->drawn != (__u32)queue->drawn) {
    last->drawn = queue->drawn;
    last->end = timers->order_end = now + ORDER_NANOSECONDS;
  }
  return now < last->drain_end;
}

/// Stops punting a flow's frames, so that its queued frames are sent and the flow can move.
static __always_inline void begin_draining(__u32 flow, __u64 now) {
  struct punted* last = last_of(flow);
  if (last)
    last->drain_end = now + ORDER_NANOSECONDS;
}

/// Records a punted frame. `is_follower` means that it was punted only to preserve order. Global so
/// that it is verified once.
__attribute__((noinline)) int note_punted(__u32 flow, __u32 pair, __u32 mark, int is_follower,
                                          __u64 now) {
  struct cprograms_port_timers* timers = find(&port_timers, flow >> 16);
  struct punted* last = last_of(flow);
  if (!timers || !last)
    return 0;
  last->flow = flow;
  last->pair = pair;
  last->mark = mark;
  if (!is_follower) {
    last->end = now + ORDER_NANOSECONDS;
    // Avoid dirtying a cache line shared with other CPUs.
    if (timers->order_end != last->end)
      timers->order_end = last->end;
    last->drain_end = 0;
  }
  return 0;
}
