// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
//
// Per-port quotas on the punt queue to the workers (`PuntBacklogs`).
#pragma once

#include "tables.h"

#define BACKLOG_WORDS (sizeof(struct cprograms_backlog) / sizeof(__u64))

/// The values of `backlogs` per worker: the ports, the sent marks and a `cprograms_punt_queue`.
#define BLOCK_LENGTH (CPROGRAMS_PORT_COUNT + CPROGRAMS_SENT_MARK_COUNT / BACKLOG_WORDS + 1)

/// The loader resizes this map to one block per worker. State that belongs to no single queue,
/// including the underlay's, is in the first block.
MAP(backlogs, BPF_MAP_TYPE_ARRAY, BPF_F_MMAPABLE, BLOCK_LENGTH, __u32, struct cprograms_backlog);

enum {
  /// The maximum backlog per port and worker, in KiB.
  SHARE = 8192,
  /// The backlog that all ports share, in KiB. The socket's 64 MiB also hold the kernel's overhead,
  /// which can exceed the size of a frame.
  POOL = 24576,
  /// The backlog that a port may always have, and the interval between quota checks, in KiB.
  RESERVED = 64,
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

static __always_inline struct cprograms_punt_queue* queue_of(__u32 block) {
  return find(&backlogs, block + BLOCK_LENGTH - 1);
}

/// Returns the start of the block of the worker that receives frames with this skb hash.
static __always_inline __u32 block_for(__u32 hash) {
  struct cprograms_punt_queue* first = queue_of(0);
  return first && first->worker_count ? hash % first->worker_count * BLOCK_LENGTH : 0;
}

static __always_inline __u32 length_of(volatile struct cprograms_backlog* backlog) {
  // Read `drawn` first, so that it is not ahead of `punted`.
  __u64 drawn = backlog->drawn;
  return (backlog->punted - drawn) & POSITION_MASK;
}

/// Updates a port's charge on the pool. Also a callback for `bpf_loop`.
static long recount(__u32 port, __u32* block) {
  struct cprograms_backlog* backlog = find(&backlogs, *block + port);
  struct cprograms_punt_queue* queue = queue_of(*block);
  // The underlay has a separate socket, and is never checked.
  if (!backlog || !queue || !backlog->checked)
    return 0;
  __u64 length = length_of(backlog);
  __u64 charge = length < RESERVED ? 0 : (length > SHARE ? SHARE : length) + RESERVED;
  if (backlog->charged != charge)
    __sync_fetch_and_add(&queue->charged,
                         charge - __sync_lock_test_and_set(&backlog->charged, charge));
  return 0;
}

/// Whether a port may add to its backlog. The limit is the free part of the pool, so n flooding
/// ports converge to 1/(n + 1) each and leave as much to the others (see `ConntrackQuotas`).
///
/// Global so that it is verified once.
__attribute__((noinline)) int is_within_quota(__u32 port, __u32 block) {
  volatile struct cprograms_backlog* backlog = find(&backlogs, block + port);
  volatile struct cprograms_punt_queue* queue = queue_of(block);
  if (!backlog || !queue)
    return 0;
  recount(port, &block);
  __s64 length = length_of(backlog);
  __u64 now = bpf_ktime_get_coarse_ns();
  // Ports that have stopped sending are still charged for their last backlog.
  if (length >= POOL - queue->charged && queue->recount_time != now) {
    queue->recount_time = now;
    bpf_loop(CPROGRAMS_PORT_COUNT, recount, &block, 0);
  }
  if (length < RESERVED || (length < SHARE && length < POOL - queue->charged)) {
    backlog->checked = backlog->punted;
    return 1;
  }
  // Let one frame through per clock tick, in case the whole backlog was lost.
  if (backlog->probe_time == now)
    return 0;
  backlog->probe_time = now;
  return 1;
}

/// Selects a worker by the flow's `hash` and charges the port like `advance`. Returns -1 if the
/// port is over its quota.
static __always_inline __s64 book(struct __sk_buff* buffer, __u32 port, __u32 hash, __u32 cost) {
  __u32 block = block_for(hash);
  volatile struct cprograms_backlog* backlog = find(&backlogs, block + port);
  if (!backlog)
    return -1;
  if (backlog->punted - backlog->checked >= RESERVED && !is_within_quota(port, block)) {
    backlog = find(&backlogs, port);
    if (backlog)
      __sync_fetch_and_add(&backlog->refused, 1);
    return -1;
  }
  // The fanout group of the punt sockets takes this hash modulo the number of workers.
  bpf_set_hash(buffer, hash);
  return advance(backlog, cost);
}
