// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
//
// Flow monitoring and packet capture in the fast path (docs/how-to/observing.md). The flow table
// and capture ring exist only while in use; otherwise the cost is the empty map-in-map lookups.
#pragma once

#include "connections.h"

typedef struct __sk_buff cwatch_frame;
#define cwatch_load bpf_skb_load_bytes
#define cwatch_now bpf_ktime_get_ns

#include "cwatch_filter.h"

struct flow_table {
  __uint(type, BPF_MAP_TYPE_ARRAY);
  __uint(map_flags, BPF_F_MMAPABLE | BPF_F_INNER_MAP);
  __uint(max_entries, 1);
  __uint(key_size, sizeof(__u32));
  __uint(value_size, sizeof(struct cwatch_bucket));
};

struct capture_ring {
  __uint(type, BPF_MAP_TYPE_RINGBUF);
  __uint(max_entries, 65536);
};

ARRAY_OF_MAPS(flow_table, 1, struct flow_table);
ARRAY_OF_MAPS(capture_ring, 1, struct capture_ring);
MAP(capture_terms, BPF_MAP_TYPE_ARRAY, 0, 1, __u32, struct cwatch_terms);
/// Captured frames dropped because the ring was full.
MAP(capture_losses, BPF_MAP_TYPE_ARRAY, 0, 1, __u32, __u64);

/// Per-CPU scratch state for the functions below, which take scalar arguments because they are
/// global (verified once).
struct watch_state {
  struct cwatch_sighting seen;
  struct cwatch_machine machine;
};

MAP(watch_states, BPF_MAP_TYPE_PERCPU_ARRAY, 0, 1, __u32, struct watch_state);

/// Finds or inserts the current frame's flow. Returns its table-wide slot index, or -1.
__attribute__((noinline)) int locate_flow(void) {
  void* table = find(&flow_table, 0);
  struct watch_state* state = find(&watch_states, 0);
  struct cwatch_head* head = table ? find(table, CWATCH_BUCKET_COUNT) : 0;
  if (!state || !head)
    return -1;
  __u64 tag = cwatch_tag(&state->seen, head->seed);
  struct cwatch_bucket* bucket = find(table, cwatch_bucket_of(tag));
  __u32 slot = bucket ? cwatch_locate(head, bucket, tag, &state->seen) : CWATCH_BUCKET_LENGTH;
  return slot < CWATCH_BUCKET_LENGTH ? cwatch_bucket_of(tag) * CWATCH_BUCKET_LENGTH + slot : -1;
}

/// Counts the current frame in the flow at `slot`.
__attribute__((noinline)) int count_flow(__u32 slot) {
  void* table = find(&flow_table, 0);
  struct watch_state* state = find(&watch_states, 0);
  struct cwatch_bucket* bucket = table ? find(table, slot / CWATCH_BUCKET_LENGTH) : 0;
  if (state && bucket)
    cwatch_count(&bucket->flows[slot % CWATCH_BUCKET_LENGTH], &state->seen);
  return 0;
}

/// Records the current IPv6 frame's translated destination, given its 32-bit conntrack key.
__attribute__((noinline)) int note_receiver(__u32 address, __u32 ports) {
  struct watch_state* state = find(&watch_states, 0);
  struct cprograms_tracking* terms = find(&tracking, 0);
  if (!state || !terms)
    return 0;
  struct cwatch_sighting* seen = &state->seen;
  struct cprograms_connection* alias = find(&connections_1, address - ALIAS_BASE);
  __u64 high = alias ? alias->translation : terms->prefix.high;
  __u64 low = alias ? alias->addresses : terms->prefix.low | address;
  seen->service_prefix = seen->destination_prefix;
  seen->destination_prefix = (struct cwatch_prefix){{high >> 32, high, low >> 32}};
  seen->source = seen->source >> 16 << 16 | ports >> 16;
  seen->destination = cwatch_end(&seen->destination_prefix, low) | (ports & 0xffff);
  return 0;
}

/// Records an unencapsulated frame's flow, using `addresses` and `ports` if it is translated.
__attribute__((noinline)) int note_flow(struct __sk_buff* buffer, __u32 is_translated,
                                        __u64 addresses, __u32 ports) {
  struct watch_state* state = find(&watch_states, 0);
  if (!state || !cwatch_read(buffer, 0, &state->seen))
    return 0;
  struct cwatch_sighting* seen = &state->seen;
  seen->is_in_kernel = 1;
  seen->service = 0;
  if (is_translated) {
    __u64 asked = seen->destination;
    if (asked >> 48) {
      note_receiver(addresses, ports);
    } else {
      seen->source = addresses >> 32 << 16 | ports >> 16;
      seen->destination = (addresses & 0xffffffff) << 16 | (ports & 0xffff);
    }
    seen->service = asked == seen->destination ? 0 : asked;
  }
  int slot = locate_flow();
  return slot < 0 ? 0 : count_flow(slot);
}

__attribute__((noinline)) int step_filter(struct __sk_buff* buffer) {
  struct watch_state* state = find(&watch_states, 0);
  struct cwatch_terms* terms = find(&capture_terms, 0);
  return state && terms ? cwatch_step(buffer, terms, &state->machine) : CWATCH_REFUSES;
}

/// Whether the capture filter accepts the frame.
__attribute__((noinline)) int run_filter(struct __sk_buff* buffer) {
  struct watch_state* state = find(&watch_states, 0);
  if (!state)
    return 0;
  state->machine = (struct cwatch_machine){.length = buffer->len};
  for (int step = 0; step < CWATCH_PROGRAM_LENGTH; step++) {
    int result = step_filter(buffer);
    if (result != CWATCH_GOES_ON)
      return result == CWATCH_TAKES;
  }
  return 0;
}

/// Copies a frame into a ring entry with capacity `room`, a compile-time constant. Returns 0 on
/// success.
static __always_inline int copy_frame(struct __sk_buff* buffer, void* ring,
                                      const struct cwatch_record* head, const __u32 room) {
  struct cwatch_record* record = bpf_ringbuf_reserve(ring, sizeof *head + room, 0);
  if (!record)
    return 1;
  *record = *head;
  // Make the verifier see both bounds on the register passed to the helper.
  __u64 last = head->captured - 1;
  barrier_var(last);
  if (last >= room || bpf_skb_load_bytes(buffer, 0, record + 1, last + 1)) {
    bpf_ringbuf_discard(record, BPF_RB_NO_WAKEUP);
    return 1;
  }
  bpf_ringbuf_submit(record, BPF_RB_NO_WAKEUP);
  return 0;
}

/// Captures an unencapsulated frame if it matches the active capture.
__attribute__((noinline)) int capture(struct __sk_buff* buffer, __u32 place, __u32 is_leaving) {
  void* ring = find(&capture_ring, 0);
  struct cwatch_terms* terms = find(&capture_terms, 0);
  __u64* losses = find(&capture_losses, 0);
  if (!ring || !terms || !losses || !cwatch_wants(terms, place, is_leaving) || !run_filter(buffer))
    return 0;
  __u32 length = buffer->len, count = length < terms->snap_length ? length : terms->snap_length;
  struct cwatch_record head = {bpf_ktime_get_ns(), length, count, place, 0, is_leaving};
  if (count <= 160    ? copy_frame(buffer, ring, &head, 160)
      : count <= 1600 ? copy_frame(buffer, ring, &head, 1600)
      : count <= 9600 ? copy_frame(buffer, ring, &head, 9600)
                      : copy_frame(buffer, ring, &head, 65600))
    __sync_fetch_and_add(losses, 1);
  return 0;
}

static __always_inline int is_watched(void) {
  return find(&flow_table, 0) || find(&capture_ring, 0);
}

/// Monitors a frame on ingress, after decapsulation and before NAT. `sent` is its flow after the
/// sender's NAT.
static __always_inline void watch_arrival(struct __sk_buff* buffer, const struct segments* frames,
                                          const struct flow* sent, __u32 from, __u32 to) {
  struct watch_state* state = find(&flow_table, 0) ? find(&watch_states, 0) : 0;
  if (state) {
    state->seen.frames = frames->count;
    state->seen.bytes = frames->bytes;
    state->seen.from = from;
    state->seen.to = to;
    note_flow(buffer, sent->flags & TRANSLATED, sent->addresses, sent->ports);
  }
  if (find(&capture_ring, 0))
    capture(buffer, from, 0);
}

/// Captures a frame on egress, before encapsulation.
static __always_inline void watch_departure(struct __sk_buff* buffer, __u32 to) {
  if (find(&capture_ring, 0))
    capture(buffer, to, 1);
}
