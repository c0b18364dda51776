// SPDX-License-Identifier: Apache-2.0

#include "cwatch_host.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>

#include "cwatch_flows.h"

#define SECOND 1000000000ull
#define SLOT_COUNT (CWATCH_BUCKET_COUNT * CWATCH_BUCKET_LENGTH)
#define LENGTH ((CWATCH_BUCKET_COUNT + 1) * sizeof(struct cwatch_bucket))

struct cwatch_table {
  struct cwatch_bucket* buckets;
  struct cwatch_head* head;
  int descriptor;
  /// The number of live flows at the last sweep.
  uint32_t count;
};

uint64_t cwatch_time(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * SECOND + now.tv_nsec;
}

struct cwatch_table* cwatch_table_open(bool is_for_kernel, uint64_t seed, uint64_t now) {
  struct cwatch_table* table = calloc(1, sizeof *table);
  if (!table)
    return NULL;
  table->descriptor =
      is_for_kernel
          ? cwatch_make_map("weft_flows", BPF_MAP_TYPE_ARRAY, BPF_F_MMAPABLE | BPF_F_INNER_MAP, 4,
                            sizeof(struct cwatch_bucket), CWATCH_BUCKET_COUNT + 1)
          : -1;
  table->buckets = MAP_FAILED;
  // Pre-fault the pages so that workers never take a page fault.
  int flags = MAP_POPULATE | (is_for_kernel ? MAP_SHARED : MAP_PRIVATE | MAP_ANONYMOUS);
  if (!is_for_kernel || table->descriptor >= 0)
    table->buckets = mmap(NULL, LENGTH, PROT_READ | PROT_WRITE, flags, table->descriptor, 0);
  if (table->buckets == MAP_FAILED) {
    int error = errno;
    cwatch_table_close(table);
    errno = error;
    return NULL;
  }
  table->head = (struct cwatch_head*)&table->buckets[CWATCH_BUCKET_COUNT];
  table->head->seed = seed;
  table->head->settled = now + 2 * SECOND;
  return table;
}

void cwatch_table_close(struct cwatch_table* table) {
  if (table->buckets != MAP_FAILED)
    munmap(table->buckets, LENGTH);
  if (table->descriptor >= 0)
    close(table->descriptor);
  free(table);
}

int cwatch_table_descriptor(const struct cwatch_table* table) { return table->descriptor; }

uint64_t cwatch_table_lost(const struct cwatch_table* table) {
  return __atomic_load_n(&table->head->lost, __ATOMIC_RELAXED);
}

bool cwatch_sight(const uint8_t* bytes, size_t count, struct cwatch_sighting* seen) {
  return cwatch_read(&(cwatch_frame){bytes, count}, 0, seen);
}

void cwatch_table_note(struct cwatch_table* table, struct cwatch_sighting* seen) {
  __u64 tag = cwatch_tag(seen, table->head->seed);
  struct cwatch_bucket* bucket = &table->buckets[cwatch_bucket_of(tag)];
  __u32 slot = cwatch_locate(table->head, bucket, tag, seen);
  if (slot < CWATCH_BUCKET_LENGTH)
    cwatch_count(&bucket->flows[slot], seen);
}

static bool has_both(__u32 marks, __u32 first) { return (marks & 3 * first) == 3 * first; }

static bool is_closed(const struct cwatch_flow* flow) {
  return flow->marks & CWATCH_RESET || has_both(flow->marks, CWATCH_FINISHED);
}

/// Returns a flow's idle timeout in nanoseconds.
static uint64_t patience(const struct cwatch_flow* flow, bool is_crowded) {
  if (is_closed(flow))
    return 0;
  if (flow->protocol == CWATCH_TCP && has_both(flow->marks, CWATCH_ACKNOWLEDGED))
    return (is_crowded ? 10 : 3600) * SECOND;
  return (is_crowded ? 1 : 10) * SECOND;
}

/// Returns a nonzero summary of the verdict and reply state. A change triggers a report.
static __u32 condition(const struct cwatch_flow* flow) {
  return (flow->drops[0] ?: flow->drops[1]) << 2 | !!flow->frames[!flow->client] << 1 | 1;
}

/// Updates a live flow's activity and retires it on timeout. Returns whether to report it.
static bool age(__u64* tag, struct cwatch_flow* flow, uint64_t now, bool is_crowded) {
  __u64 frames = flow->frames[0] + flow->frames[1], own = __atomic_load_n(tag, __ATOMIC_RELAXED);
  bool is_new = !flow->active;
  if (is_new || frames != flow->known_frames) {
    flow->active = now;
    flow->known_frames = frames;
  } else if (now >= flow->active + patience(flow, is_crowded)) {
    // A writer may still be updating the slot, so only the next sweep frees it.
    __sync_val_compare_and_swap(tag, own, CWATCH_RETIRED);
    return false;
  }
  if (is_new || is_closed(flow) || flow->told == condition(flow))
    return false;
  flow->told = condition(flow);
  return true;
}

/// Passes a copy of the flow to the visitor, reading `service` before its prefix.
static void show(cwatch_visitor* visit, void* context, const struct cwatch_flow* flow,
                 uint32_t slot, bool has_ended) {
  __u64 service = __atomic_load_n(&flow->service, __ATOMIC_ACQUIRE);
  struct cwatch_flow copy = *flow;
  copy.service = service;
  visit(context, &copy, slot, has_ended);
}

/// Returns `slot`, or the start of the next occupied bucket if `slot` begins an empty one.
///
/// Most buckets are empty, and their tags are too far apart for the hardware prefetcher.
static uint32_t skip_empty_buckets(const struct cwatch_table* table, uint32_t slot) {
  if (slot % CWATCH_BUCKET_LENGTH != 0)
    return slot;
  uint32_t index = slot / CWATCH_BUCKET_LENGTH;
  for (; index < CWATCH_BUCKET_COUNT; index++) {
    // Without locality, so that the sweep does not evict a worker's data.
    const __u64* ahead = table->buckets[(index + 16) % CWATCH_BUCKET_COUNT].tags;
    __builtin_prefetch(ahead, 0, 0);
    __builtin_prefetch(ahead + CWATCH_BUCKET_LENGTH - 1, 0, 0);
    __u64 tags = CWATCH_FREE;
    for (int place = 0; place < CWATCH_BUCKET_LENGTH; place++)
      tags |= __atomic_load_n(&table->buckets[index].tags[place], __ATOMIC_RELAXED);
    if (tags != CWATCH_FREE)
      break;
  }
  return index * CWATCH_BUCKET_LENGTH;
}

void cwatch_table_sweep(struct cwatch_table* table, uint64_t now, bool is_last,
                        cwatch_visitor* visit, void* context) {
  bool is_crowded = table->count > CWATCH_SHARE / 2;
  table->count = 0;
  for (uint32_t slot = skip_empty_buckets(table, 0); slot < SLOT_COUNT;
       slot = skip_empty_buckets(table, slot + 1)) {
    struct cwatch_bucket* bucket = &table->buckets[slot / CWATCH_BUCKET_LENGTH];
    __u64* tag = &bucket->tags[slot % CWATCH_BUCKET_LENGTH];
    struct cwatch_flow* flow = &bucket->flows[slot % CWATCH_BUCKET_LENGTH];
    __u64 found = __atomic_load_n(tag, __ATOMIC_ACQUIRE);
    if (found == CWATCH_FREE || !__atomic_load_n(&flow->started, __ATOMIC_ACQUIRE))
      continue;
    if (found != CWATCH_RETIRED && !is_last) {
      table->count++;
      if (age(tag, flow, now, is_crowded))
        show(visit, context, flow, slot, false);
      continue;
    }
    show(visit, context, flow, slot, true);
    __sync_fetch_and_sub(&table->head->held[flow->holder % CWATCH_HOLDER_COUNT], 1);
    memset(flow, 0, sizeof *flow);
    __atomic_store_n(tag, CWATCH_FREE, __ATOMIC_RELEASE);
  }
}

void cwatch_table_list(const struct cwatch_table* table, cwatch_visitor* visit, void* context) {
  for (uint32_t slot = skip_empty_buckets(table, 0); slot < SLOT_COUNT;
       slot = skip_empty_buckets(table, slot + 1)) {
    const struct cwatch_bucket* bucket = &table->buckets[slot / CWATCH_BUCKET_LENGTH];
    const struct cwatch_flow* flow = &bucket->flows[slot % CWATCH_BUCKET_LENGTH];
    if (__atomic_load_n(&bucket->tags[slot % CWATCH_BUCKET_LENGTH], __ATOMIC_ACQUIRE) &&
        __atomic_load_n(&flow->started, __ATOMIC_ACQUIRE))
      show(visit, context, flow, slot, false);
  }
}
