// SPDX-License-Identifier: Apache-2.0 OR GPL-2.0-only OR BSD-2-Clause
//
// The lock-free flow table shared by workers and tc programs, which both compile this file. The
// including file must define `cwatch_frame`, `cwatch_now` and `cwatch_load`, which copies frame
// bytes and returns 0 on success.
#pragma once

#include "include/cwatch_records.h"

enum {
  CWATCH_BUCKET_COUNT = 8192,
  CWATCH_BUCKET_LENGTH = 16,
  /// The flow quota per ingress location: half of the table.
  CWATCH_SHARE = CWATCH_BUCKET_COUNT * CWATCH_BUCKET_LENGTH / 2,
  CWATCH_HOLDER_COUNT = 512,
  /// Reserved tags. A retired slot holds an ended flow until the next sweep reports it.
  CWATCH_FREE = 0,
  CWATCH_RETIRED = 1,
};

enum { CWATCH_ICMP = 1, CWATCH_TCP = 6, CWATCH_UDP = 17, CWATCH_ICMPV6 = 58, CWATCH_SCTP = 132 };
enum { CWATCH_FIN = 1, CWATCH_SYN = 2, CWATCH_RST = 4, CWATCH_ACK = 16 };

/// A hash bucket. A flow is identified by its tag, a keyed hash of its endpoints, so one
/// compare-and-swap claims a slot and counting can start immediately.
struct cwatch_bucket {
  __u64 tags[CWATCH_BUCKET_LENGTH];
  struct cwatch_flow flows[CWATCH_BUCKET_LENGTH];
};

/// The table's metadata, stored in an extra bucket.
struct cwatch_head {
  __u64 seed;
  /// Until this time, a flow's first datagram may be a reply to one sent before monitoring began.
  __u64 settled;
  __u64 unused[6];
  /// TCP connections and non-TCP frames that could not be given a slot.
  __u64 lost;
  __u32 held[CWATCH_HOLDER_COUNT];
};

_Static_assert(sizeof(struct cwatch_flow) == 192, "two cache lines, and one for IPv6");
_Static_assert(sizeof(struct cwatch_head) <= sizeof(struct cwatch_bucket), "it fits its place");

#define CWATCH_INLINE static inline __attribute__((always_inline))

/// Packs an IPv6 address into an endpoint value with port 0.
CWATCH_INLINE __u64 cwatch_end(const struct cwatch_prefix* prefix, __u32 last) {
  __u32 hash =
      ((prefix->words[0] * 0x9e3779b1 ^ prefix->words[1]) * 0x9e3779b1 ^ prefix->words[2]) *
      0x9e3779b1;
  return (__u64)(hash >> 16 | 1) << 48 | (__u64)last << 16;
}

/// Reads the IPv6 address at offset `place`. Returns its endpoint value, or 0 if truncated.
CWATCH_INLINE __u64 cwatch_read_end(cwatch_frame* frame, __u32 place,
                                    struct cwatch_prefix* prefix) {
  __u32 words[4];
  if (cwatch_load(frame, place, words, sizeof words))
    return 0;
  for (int index = 0; index < 3; index++)
    prefix->words[index] = __builtin_bswap32(words[index]);
  return cwatch_end(prefix, __builtin_bswap32(words[3]));
}

/// Parses the flow key of the frame at `start`. Returns 0 if it has none. The only IPv6 extension
/// header followed is the Fragment header of a first fragment.
CWATCH_INLINE int cwatch_read(cwatch_frame* frame, __u32 start, struct cwatch_sighting* seen) {
  // From the EtherType on.
  __u16 ip[11], next[7];
  if (cwatch_load(frame, start + 12, ip, sizeof ip))
    return 0;
  __u32 header, length;
  if (ip[0] == __builtin_bswap16(0x0800)) {
    header = (__builtin_bswap16(ip[1]) >> 8 & 15) * 4;
    length = __builtin_bswap16(ip[2]);
    if (header < 20 || ip[4] & __builtin_bswap16(0x1fff))
      return 0;
    seen->protocol = __builtin_bswap16(ip[5]);
    seen->source = (__u64)__builtin_bswap32(ip[7] | (__u32)ip[8] << 16) << 16;
    seen->destination = (__u64)__builtin_bswap32(ip[9] | (__u32)ip[10] << 16) << 16;
  } else if (ip[0] == __builtin_bswap16(0x86dd)) {
    header = 40;
    length = header + __builtin_bswap16(ip[3]);
    seen->protocol = __builtin_bswap16(ip[4]) >> 8;
    if (seen->protocol == 44) {
      if (cwatch_load(frame, start + 54, next, 4) || __builtin_bswap16(next[1]) >> 3)
        return 0;
      seen->protocol = __builtin_bswap16(next[0]) >> 8;
      header += 8;
    }
    seen->source = cwatch_read_end(frame, start + 22, &seen->source_prefix);
    seen->destination = cwatch_read_end(frame, start + 38, &seen->destination_prefix);
    if (!seen->destination || !seen->protocol || seen->protocol == 43 || seen->protocol == 60)
      return 0;
  } else {
    return 0;
  }
  seen->flags = 0;
  seen->has_data = 1;
  start += 14 + header;
  if (seen->protocol == CWATCH_TCP) {
    if (cwatch_load(frame, start, next, 14))
      return 0;
    seen->sequence = next[2] | (__u32)next[3] << 16;
    seen->flags = __builtin_bswap16(next[6]);
    seen->has_data = length > header + (__builtin_bswap16(next[6]) >> 12) * 4;
  } else if (seen->protocol == CWATCH_ICMP || seen->protocol == CWATCH_ICMPV6) {
    if (cwatch_load(frame, start, next, 8))
      return 0;
    __u32 kind = __builtin_bswap16(next[0]), is_old = seen->protocol == CWATCH_ICMP;
    int asks = kind == (is_old ? 0x0800 : 0x8000);
    if (!asks && kind != (is_old ? 0 : 0x8100))
      return 0;
    seen->flags = asks ? CWATCH_SYN : CWATCH_SYN | CWATCH_ACK;
    next[0] = next[1] = next[2];
  } else if (seen->protocol != CWATCH_UDP && seen->protocol != CWATCH_SCTP) {
    return 1;
  } else if (cwatch_load(frame, start, next, 4)) {
    return 0;
  }
  seen->source |= __builtin_bswap16(next[0]);
  seen->destination |= __builtin_bswap16(next[1]);
  return 1;
}

/// Returns a flow's symmetric hash, whose upper bits select the bucket.
CWATCH_INLINE __u64 cwatch_tag(const struct cwatch_sighting* seen, __u64 seed) {
  int side = seen->source > seen->destination;
  __u64 low = side ? seen->destination : seen->source,
        high = seen->source ^ seen->destination ^ low;
  __u64 hash = (low ^ seed ^ (__u64)seen->protocol << 48) * 0x9e3779b97f4a7c15;
  hash = ((hash ^ hash >> 32) + high) * 0xd6e8feb86659fd93;
  return (hash ^ hash >> 32) * 0x9e3779b97f4a7c15 | 2;
}

CWATCH_INLINE __u32 cwatch_bucket_of(__u64 tag) { return tag >> 51; }

/// Returns the first slot with `tag`, or CWATCH_BUCKET_LENGTH.
///
/// The result passes through `seen->slot` so that the verifier checks the following code once
/// instead of once per slot.
CWATCH_INLINE __u32 cwatch_find(const volatile struct cwatch_bucket* bucket, __u64 tag,
                                volatile struct cwatch_sighting* seen) {
  __u32 slot = 0;
  while (slot < CWATCH_BUCKET_LENGTH && bucket->tags[slot] != tag)
    slot++;
  seen->slot = slot;
  return seen->slot;
}

CWATCH_INLINE int cwatch_is_first_syn(const struct cwatch_sighting* seen) {
  return (seen->flags & (CWATCH_SYN | CWATCH_ACK)) == CWATCH_SYN;
}

/// Guesses whether the sender of a flow's first observed frame is the client.
CWATCH_INLINE int cwatch_is_client(const struct cwatch_sighting* seen, int is_settled) {
  if (seen->flags & CWATCH_SYN || seen->service)
    return cwatch_is_first_syn(seen) || (seen->service && !(seen->flags & CWATCH_SYN));
  // If the flow may predate monitoring, assume that the client has the higher port.
  __u16 own = seen->source, other = seen->destination;
  return (seen->protocol != CWATCH_TCP && is_settled) || own >= other;
}

/// Inserts a flow. Returns its slot, or CWATCH_BUCKET_LENGTH on failure.
CWATCH_INLINE __u32 cwatch_enter(struct cwatch_head* head, struct cwatch_bucket* bucket, __u64 tag,
                                 struct cwatch_sighting* seen) {
  int is_opening = seen->protocol != CWATCH_TCP || cwatch_is_first_syn(seen);
  // Trailing segments of a closed connection must not create a new flow.
  if (!(seen->flags & CWATCH_SYN) && (!seen->has_data || seen->flags & CWATCH_RST))
    return CWATCH_BUCKET_LENGTH;
  __u64 holder = (seen->from & 255) | seen->from >> 31 << 8;
  // Stop the compiler from eliding the mask, which the Linux 6.1 verifier needs as a bound.
  __asm__ volatile("" : "+r"(holder));
  holder &= CWATCH_HOLDER_COUNT - 1;
  // A second try, as another core may take the slot for another connection.
  for (int turn = 0; turn < 2 && head->held[holder] < CWATCH_SHARE; turn++) {
    __u32 slot = cwatch_find(bucket, CWATCH_FREE, seen);
    if (slot >= CWATCH_BUCKET_LENGTH)
      break;
    __u64 old = __sync_val_compare_and_swap(&bucket->tags[slot], CWATCH_FREE, tag);
    if (old == tag)
      return slot;
    if (old != CWATCH_FREE)
      continue;
    __sync_fetch_and_add(&head->held[holder], 1);
    struct cwatch_flow* flow = &bucket->flows[slot];
    __u64 now = cwatch_now();
    int side = seen->source > seen->destination;
    flow->ends[0] = side ? seen->destination : seen->source;
    flow->ends[1] = side ? seen->source : seen->destination;
    if (seen->source >> 48) {
      flow->prefixes[0] = side ? seen->destination_prefix : seen->source_prefix;
      flow->prefixes[1] = side ? seen->source_prefix : seen->destination_prefix;
    }
    flow->places[0] = flow->places[1] = CWATCH_NOWHERE;
    flow->sequence = seen->sequence;
    flow->holder = holder;
    flow->protocol = seen->protocol;
    flow->client = cwatch_is_client(seen, now > head->settled) ? side : !side;
    if (is_opening)
      __sync_fetch_and_or(&flow->marks, CWATCH_OPENED);
    __sync_fetch_and_add(&flow->started, now);
    return slot;
  }
  if (is_opening)
    __sync_fetch_and_add(&head->lost, 1);
  return CWATCH_BUCKET_LENGTH;
}

/// Finds or inserts a frame's flow. Returns its slot, or CWATCH_BUCKET_LENGTH on failure.
CWATCH_INLINE __u32 cwatch_locate(struct cwatch_head* head, struct cwatch_bucket* bucket, __u64 tag,
                                  struct cwatch_sighting* seen) {
  __u32 slot = cwatch_find(bucket, tag, seen);
  if (slot < CWATCH_BUCKET_LENGTH) {
    const volatile struct cwatch_flow* flow = &bucket->flows[slot];
    if (seen->protocol != CWATCH_TCP || !cwatch_is_first_syn(seen) || !flow->started ||
        flow->sequence == seen->sequence)
      return slot;
    // A new connection is reusing the ports.
    __sync_val_compare_and_swap(&bucket->tags[slot], tag, CWATCH_RETIRED);
  }
  return cwatch_enter(head, bucket, tag, seen);
}

/// Adds a frame to its flow's counters. Rarely changing fields are written only on change.
CWATCH_INLINE void cwatch_count(struct cwatch_flow* flow, const struct cwatch_sighting* seen) {
  __u32 side = seen->source > seen->destination;
  __sync_fetch_and_add(&flow->frames[side], seen->frames);
  __sync_fetch_and_add(&flow->bytes[side], seen->bytes);
  if (flow->drops[side] != seen->drop)
    flow->drops[side] = seen->drop;
  if (flow->places[side] != seen->from)
    flow->places[side] = seen->from;
  if (flow->places[side ^ 1] == CWATCH_NOWHERE)
    flow->places[side ^ 1] = seen->to;
  if (seen->service && !flow->service && flow->client == side) {
    flow->service_prefix = seen->service_prefix;
    // A full barrier: a reader that sees `service` also sees its prefix.
    __sync_val_compare_and_swap(&flow->service, 0, seen->service);
  }
  __u32 marks = CWATCH_BY_WORKER << (seen->is_in_kernel & 1), flags = seen->flags;
  if (seen->drop) {
    __sync_fetch_and_add(&flow->dropped, seen->frames);
  } else if (flags & CWATCH_RST) {
    marks |= CWATCH_RESET;
  } else {
    marks |= ((flags & CWATCH_ACK) >> 2 | (flags & CWATCH_FIN) << 4 | (seen->has_data & 1) << 6)
             << side;
  }
  if (~flow->marks & marks)
    __sync_fetch_and_or(&flow->marks, marks);
}
