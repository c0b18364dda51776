// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
//
// Admits frames to the workers' punt queues (`PuntBacklogs`; docs/internals/queues.md).
//
// A worker has a pair of queues for the underlay, and another for all access ports. It reads the
// sparse queue of a pair, a ring, before the bulk queue, a packet socket. A position is the total
// size, in KiB, that has entered a queue. Positions are cumulative, so lost frames need no repair.
#pragma once

#include "ring.h"
#include "tables.h"

enum {
  /// An skb mark is `position << POSITION_SHIFT | BULK_BIT | PortIndex.mark`.
  POSITION_SHIFT = 13,
  POSITION_MASK = (1 << 19) - 1,
  BULK_BIT = 1 << 12,
  /// In an skb hash, beside the index of a socket: the frame is a copy for the doorbell.
  DOORBELL_BIT = 1 << 16,
  /// What all senders share of a bulk queue that is not congested, in KiB. The socket's 64 MiB also
  /// hold the kernel's overhead, which can exceed the size of a frame.
  BULK_CAPACITY = 24576,
  /// Likewise for a sparse queue. The excess goes to the bulk queue.
  SPARSE_CAPACITY = 384,
  /// How often a CPU tries to reserve slots while others do, before its frame takes the bulk queue.
  RESERVATION_TRIES = 8,
  /// The backlog that a sender may have however long the others' are, in KiB.
  RESERVED = 64,
  /// The minimum charge for a flooded frame, in KiB, since its copies delay other ports.
  FLOOD_COST = 8,
  SENT_COUNT = 4096,
  BUCKET_COUNT = 4096,
  /// The buckets that one sender's flows can occupy.
  SENDER_BUCKET_COUNT = 512,
  /// Far longer than a frame takes from its tc program to the socket.
  HOLD_NANOSECONDS = 100000000,
  /// The buckets of `PuntSteering`, those of the access ports first.
  ACCESS_BUCKET_COUNT = 47,
  STEERING_SIZE = 304,
  /// Forwarding a packet costs about as much as so many KiB of payload.
  PACKET_WORK = 4,
};

/// One container's or peer's part of a queue. Positions are truncated.
struct share {
  /// The position of the sender's last frame.
  __u32 end;
  /// The worker's read position when `length` was last lowered.
  __u32 drawn;
  /// The sender's estimated backlog, in 1/256 KiB.
  __u32 length;
};

/// Times are CLOCK_MONOTONIC nanoseconds.
struct punt_queue {
  __u64 punted;
  /// The arrival time of one waiting frame, with its position in the low bits. The worker clears
  /// it.
  __u64 sample;
  /// When a frame was last let through over the limit.
  __u64 probe_time;
  __u64 padding[5];
  /// The highest position that the worker has read. Only workers write from here to `shares`.
  __u64 drawn;
  /// Replaces the capacity until `limit_end`, while the queue is congested.
  __u64 limit;
  __u64 limit_end;
  /// In a sparse queue, the position up to which frames have been sent, and their slots are free.
  __u64 released;
  __u64 more_padding[4];
  struct share shares[CPROGRAMS_PORT_COUNT];
};

/// The flows with one hash.
struct bucket {
  /// The position of their last frame in the bulk queue, above a 16-bit tag of that frame's flow.
  __u64 last;
  /// Until this time, an earlier frame may be queued behind that frame.
  __u64 hold_end;
};

struct queue_pair {
  struct punt_queue sparse, bulk;
  /// 0 if `owners` applies. This field, `refused` and `owners` are used only in the first pair.
  __u64 worker_count;
  /// Whether the packet sockets take UDP GSO packets whole (Linux 6.2).
  __u64 takes_udp_gso;
  /// The punt device of the daemon that reads these rings. Used only in the first pair.
  __u64 ring_device;
  __u64 padding[5];
  /// For each access port, the packets dropped for exceeding its share.
  __u64 refused[CPROGRAMS_PORT_COUNT];
  /// The worker of each steering bucket.
  __u64 owners[STEERING_SIZE];
  /// What each steering bucket has brought to this pair. Concurrent updates may be lost.
  __u64 work[STEERING_SIZE];
  struct bucket buckets[BUCKET_COUNT];
  /// The positions of sent bulk frames. CPUs can enqueue frames in another order than their
  /// positions, so `drawn` does not tell whether one particular frame has left.
  __u64 sent[SENT_COUNT];
  struct sparse_ring ring;
};

_Static_assert(sizeof(struct punt_queue) == 3088 * 8, "PuntBacklogs.queueLength");
_Static_assert(sizeof(struct queue_pair) == 89872 * 8, "PuntBacklogs.pairLength");

enum side { FROM_UNDERLAY, FROM_ACCESS_PORTS };

/// One pair for each side. The loader multiplies the size by the number of initial workers.
MAP(backlogs, BPF_MAP_TYPE_ARRAY, BPF_F_MMAPABLE, 2, __u32, struct queue_pair);

struct worker_backlogs {
  __uint(type, BPF_MAP_TYPE_ARRAY);
  __uint(map_flags, BPF_F_MMAPABLE);
  __uint(max_entries, 2);
  __uint(key_size, sizeof(__u32));
  __uint(value_size, sizeof(struct queue_pair));
};

/// The pairs of each worker that was started under load.
ARRAY_OF_MAPS(added_backlogs, 64, struct worker_backlogs);
MAP(port_timers, BPF_MAP_TYPE_ARRAY, 0, CPROGRAMS_PORT_COUNT, __u32, struct cprograms_port_timers);

/// Builds a flow ID from a sender's index and a 16-bit hash.
static __always_inline __u32 flow_at(__u32 sender, __u32 hash) { return sender << 16 | hash; }

/// A pair's index is twice its worker's, plus the side.
static __always_inline struct queue_pair* pair_at(__u32 pair) {
  struct queue_pair* queues = find(&backlogs, pair);
  if (queues)
    return queues;
  void* added = find(&added_backlogs, pair / 2);
  return added ? find(added, pair % 2) : 0;
}

/// Returns the index of the pair for a frame of `cost` KiB. Global so that it is verified once.
__attribute__((noinline)) int steer(__u32 side, __u32 hash, __u64 bucket, __u32 cost) {
  struct queue_pair* first = find(&backlogs, 0);
  if (!first || bucket >= STEERING_SIZE)
    return side;
  if (first->worker_count)
    return hash % first->worker_count * 2 + side;
  __u32 pair = first->owners[bucket] * 2 + side;
  struct queue_pair* queues = pair_at(pair);
  if (queues)
    queues->work[bucket] += cost + PACKET_WORK;
  return pair;
}

/// The bucket is the lane that the flow has for long frames (`LanePlan.reduce`).
static __always_inline __u32 pair_for_flow(__u32 hash, __u32 cost) {
  return steer(FROM_ACCESS_PORTS, hash, (hash * 0x9e37 & 0xffff) * ACCESS_BUCKET_COUNT >> 16, cost);
}

/// `peer` is a 16-bit hash. The 64 lanes of one peer have different buckets.
static __always_inline __u32 pair_for_lane(enum side side, __u32 peer, __u32 lane, __u32 cost) {
  return steer(side, peer + lane, ACCESS_BUCKET_COUNT + (peer + lane % 64) % 256, cost);
}

static __always_inline volatile struct punt_queue* queue_of(struct queue_pair* queues, __u32 mark) {
  return mark & BULK_BIT ? &queues->bulk : &queues->sparse;
}

/// Whether the worker has sent the bulk frame at this position (`PuntBacklogs.recordSent`).
static __always_inline int is_bulk_sent(volatile struct queue_pair* queues, __u64 position) {
  return queues->sent[position % SENT_COUNT] >= position;
}

/// Restores the upper bits of the position in a recent frame's mark.
static __always_inline __u64 position_in(volatile struct punt_queue* queue, __u32 mark) {
  __u64 punted = queue->punted;
  return punted - ((punted - (mark >> POSITION_SHIFT)) & POSITION_MASK);
}

/// Whether the worker has sent the recent frame with this mark.
static __always_inline int is_sent(struct queue_pair* queues, __u32 mark) {
  volatile struct punt_queue* queue = queue_of(queues, mark);
  __u64 position = position_in(queue, mark);
  return mark & BULK_BIT ? is_bulk_sent(queues, position) : position <= queue->released;
}

/// Returns a sender's backlog in KiB. Its frames are assumed to be spread evenly over the queue, so
/// that the worker needs no account for each sender.
static __always_inline __u32 length_of(volatile struct share* share, __u32 drawn) {
  __u32 end = share->end, before = end - share->drawn, left = end - drawn;
  if (left != before) {
    share->drawn = drawn;
    share->length = left < before ? (__u64)share->length * left / before : 0;
  }
  return share->length >> 8;
}

/// Whether a sender has not used up its share. The share is the free part of the queue, so n
/// senders that flood converge to 1/(n + 1) each and leave as much to the others (see
/// `ConntrackQuotas`).
static __always_inline int has_room(volatile struct punt_queue* queue, __u32 capacity, __u32 sender,
                                    __u64 now) {
  // Read `drawn` first, so that it is not ahead of `punted`.
  __u64 drawn = queue->drawn, total = queue->punted - drawn;
  __u32 length = length_of(&queue->shares[sender % CPROGRAMS_PORT_COUNT], drawn);
  return length < RESERVED ? total < 2 * capacity
                           : length + total < (now < queue->limit_end ? queue->limit : capacity);
}

/// Charges `cost` KiB to the sender of the frame that ends at `position`.
static __always_inline void charge(volatile struct punt_queue* queue, __u32 sender, __u32 cost,
                                   __u64 position) {
  volatile struct share* share = &queue->shares[sender % CPROGRAMS_PORT_COUNT];
  __sync_fetch_and_add(&share->length, cost << 8);
  share->end = position;
  if (!queue->sample)
    queue->sample = bpf_ktime_get_ns() << 19 | (position & POSITION_MASK);
}

/// Reserves slots of the ring, and returns the position after them, or 0 if they are not free. The
/// caller must fill the slots, because the worker reads the ring in order.
static __always_inline __u64 reserve(volatile struct punt_queue* queue, __u32 cost) {
  for (int tries = 0; tries < RESERVATION_TRIES; tries++) {
    // Read `released` first, so that it is not ahead of `punted`.
    __u64 released = queue->released, start = queue->punted;
    if (start + cost - released > RING_SIZE)
      return 0;
    if (__sync_val_compare_and_swap(&queue->punted, start, start + cost) == start)
      return start + cost;
  }
  return 0;
}

/// The properties of a frame that `book` needs.
enum { FITS_RING = 1, IS_UDP_GSO = 2 };

/// Chooses one of a pair's queues for a frame. Returns the skb mark without the port, or -1 if the
/// frame must be dropped. Global so that it is verified once.
__attribute__((noinline)) int book(__u32 pair, __u32 flow, __u32 cost, int properties, __u64 now) {
  struct queue_pair* queues = pair_at(pair);
  if (!queues)
    return -1;
  __u32 sender = flow >> 16;
  __u32 index = (sender * 0x9e3779b1 >> 20) + flow % SENDER_BUCKET_COUNT;
  volatile struct bucket* bucket = &queues->buckets[index % BUCKET_COUNT];
  __u64 position;
  if (properties & FITS_RING && is_bulk_sent(queues, bucket->last >> 16) &&
      now >= bucket->hold_end && has_room(&queues->sparse, SPARSE_CAPACITY, sender, now) &&
      (position = reserve(&queues->sparse, cost))) {
    charge(&queues->sparse, sender, cost, position);
    return position << POSITION_SHIFT;
  }
  volatile struct punt_queue* bulk = &queues->bulk;
  if (!has_room(bulk, BULK_CAPACITY, sender, now)) {
    // Let one frame through per clock tick, in case the whole backlog was lost.
    if (bulk->probe_time == now)
      return -1;
    bulk->probe_time = now;
  }
  position = __sync_fetch_and_add(&bulk->punted, cost) + cost;
  charge(bulk, sender, cost, position);
  __u16 tag = flow * 0x9e3779b1 >> 16;
  __u64 last = __sync_lock_test_and_set(&bucket->last, position << 16 | tag);
  // The segments of a packet share one position, and other CPUs' frames can get between them.
  if ((properties & IS_UDP_GSO && !queues->takes_udp_gso) ||
      ((__u16)last != tag && !is_bulk_sent(queues, last >> 16)))
    bucket->hold_end = now + HOLD_NANOSECONDS;
  return position << POSITION_SHIFT | BULK_BIT;
}

/// Copies a frame into the slots that `book` has reserved. Returns whether the caller must wake the
/// worker. Global so that it is verified once.
__attribute__((noinline)) int enter_ring(struct __sk_buff* buffer, __u32 pair, __u32 mark,
                                         __u32 cost, __u32 offloads) {
  struct queue_pair* queues = pair_at(pair);
  if (!queues)
    return 0;
  __u64 end = position_in(&queues->sparse, mark);
  fill_slots(&queues->ring, buffer, end - cost, end, offloads << 12 | mark % BULK_BIT);
  return takes_wakeup(&queues->ring);
}

/// A frame's charge in KiB, which covers its slots in the ring.
static __always_inline __u32 cost_of(struct __sk_buff* buffer) {
  return (buffer->len + RING_HEADROOM) / 1024 + 1;
}

static __always_inline int properties_of(int offloads, int is_udp_gso) {
  return (offloads != UNKNOWN_OFFLOADS ? FITS_RING : 0) | (is_udp_gso ? IS_UDP_GSO : 0);
}

static __always_inline void count_refusal(__u32 port) {
  struct queue_pair* first = find(&backlogs, 0);
  if (first)
    __sync_fetch_and_add(&first->refused[port % CPROGRAMS_PORT_COUNT], 1);
}
