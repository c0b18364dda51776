// SPDX-License-Identifier: Apache-2.0

#include "cwatch_host.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/mman.h>

#include "cwatch_filter.h"

struct cwatch_terms* cwatch_terms_open(const struct cwatch_instruction* program, size_t count,
                                       uint32_t snap_length) {
  struct cwatch_terms* terms = calloc(1, sizeof *terms);
  if (!terms)
    return NULL;
  terms->snap_length = snap_length;
  for (size_t index = 0; index < count && index < CWATCH_PROGRAM_LENGTH; index++)
    terms->program[index] = program[index];
  return terms;
}

void cwatch_terms_close(struct cwatch_terms* terms) { free(terms); }

void cwatch_terms_place(struct cwatch_terms* terms, const uint32_t* places, size_t count) {
  count = count < CWATCH_PLACE_COUNT ? count : CWATCH_PLACE_COUNT;
  for (size_t index = 0; index < count; index++)
    __atomic_store_n(&terms->places[index], places[index], __ATOMIC_RELAXED);
  __atomic_store_n(&terms->place_count, count, __ATOMIC_RELEASE);
}

int cwatch_terms_store(const struct cwatch_terms* terms, int map) {
  __u32 key = 0;
  union bpf_attr change;
  memset(&change, 0, sizeof change);
  change.map_fd = map;
  change.key = (uintptr_t)&key;
  change.value = (uintptr_t)terms;
  return syscall(SYS_bpf, BPF_MAP_UPDATE_ELEM, &change, sizeof change) ? -errno : 0;
}

bool cwatch_terms_want(const struct cwatch_terms* terms, uint32_t place, bool is_leaving) {
  return cwatch_wants(terms, place, is_leaving);
}

uint32_t cwatch_terms_filter(const struct cwatch_terms* terms, const uint8_t* bytes, size_t count,
                             uint32_t length) {
  struct cwatch_machine machine = {.length = length};
  int result;
  do
    result = cwatch_step(&(cwatch_frame){bytes, count}, terms, &machine);
  while (result == CWATCH_GOES_ON);
  return result != CWATCH_TAKES ? 0 : length < terms->snap_length ? length : terms->snap_length;
}

/// A capture ring in the BPF ring buffer layout, so that one reader handles both kernel and worker
/// rings: a consumer page, a producer page, then entries with 8-byte length headers.
///
/// Entries never wrap. The kernel maps its data twice, and worker rings have overflow space.
struct cwatch_ring {
  uint64_t* consumer;
  uint64_t* producer;
  uint8_t* entries;
  size_t length;
  int descriptor;
  /// The worker's position, ahead of `producer` until it publishes.
  uint64_t pending;
  uint64_t lost;
};

static size_t page(void) { return sysconf(_SC_PAGESIZE); }

static void* map(int descriptor, size_t length, int access, size_t offset) {
  int flags = descriptor < 0 ? MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE : MAP_SHARED;
  void* start = mmap(NULL, length, access, flags, descriptor, descriptor < 0 ? 0 : offset);
  return start == MAP_FAILED ? NULL : start;
}

struct cwatch_ring* cwatch_ring_open(bool is_for_kernel, size_t length) {
  struct cwatch_ring* ring = calloc(1, sizeof *ring);
  if (!ring)
    return NULL;
  ring->length = length;
  ring->descriptor =
      is_for_kernel ? cwatch_make_map("weft_capture", BPF_MAP_TYPE_RINGBUF, 0, 0, 0, length) : -1;
  if (!is_for_kernel || ring->descriptor >= 0)
    ring->consumer = map(ring->descriptor, page(), PROT_READ | PROT_WRITE, 0);
  if (ring->consumer)
    ring->producer = map(ring->descriptor, page() + 2 * length,
                         is_for_kernel ? PROT_READ : PROT_READ | PROT_WRITE, page());
  if (!ring->producer) {
    int error = errno;
    cwatch_ring_close(ring);
    errno = error;
    return NULL;
  }
  ring->entries = (uint8_t*)ring->producer + page();
  return ring;
}

void cwatch_ring_close(struct cwatch_ring* ring) {
  if (ring->consumer)
    munmap(ring->consumer, page());
  if (ring->producer)
    munmap(ring->producer, page() + 2 * ring->length);
  if (ring->descriptor >= 0)
    close(ring->descriptor);
  free(ring);
}

int cwatch_ring_descriptor(const struct cwatch_ring* ring) { return ring->descriptor; }

static uint32_t* entry(const struct cwatch_ring* ring, uint64_t position) {
  return (uint32_t*)(ring->entries + (position & (ring->length - 1)));
}

/// Returns an entry's padded size, given its header word.
static uint64_t room(uint32_t head) {
  return ((head & ~BPF_RINGBUF_DISCARD_BIT) + BPF_RINGBUF_HDR_SZ + 7) & ~7ull;
}

struct cwatch_record* cwatch_ring_add(struct cwatch_ring* ring, uint32_t captured) {
  uint32_t length = sizeof(struct cwatch_record) + captured;
  if (ring->pending + room(length) - __atomic_load_n(ring->consumer, __ATOMIC_ACQUIRE) >
      ring->length) {
    __atomic_store_n(&ring->lost, ring->lost + 1, __ATOMIC_RELAXED);
    return NULL;
  }
  uint32_t* head = entry(ring, ring->pending);
  *head = length;
  ring->pending += room(length);
  struct cwatch_record* record = (struct cwatch_record*)(head + 2);
  *record = (struct cwatch_record){.time = cwatch_time(), .captured = captured};
  return record;
}

void cwatch_ring_publish(struct cwatch_ring* ring) {
  __atomic_store_n(ring->producer, ring->pending, __ATOMIC_RELEASE);
}

uint64_t cwatch_ring_lost(const struct cwatch_ring* ring) {
  return __atomic_load_n(&ring->lost, __ATOMIC_RELAXED);
}

const struct cwatch_record* cwatch_ring_peek(struct cwatch_ring* ring) {
  while (*ring->consumer < __atomic_load_n(ring->producer, __ATOMIC_ACQUIRE)) {
    const uint32_t* head = entry(ring, *ring->consumer);
    uint32_t word = __atomic_load_n(head, __ATOMIC_ACQUIRE);
    if (word & BPF_RINGBUF_BUSY_BIT)
      break;
    if (!(word & BPF_RINGBUF_DISCARD_BIT))
      return (const struct cwatch_record*)(head + 2);
    cwatch_ring_skip(ring);
  }
  return NULL;
}

void cwatch_ring_skip(struct cwatch_ring* ring) {
  uint64_t position = *ring->consumer;
  __atomic_store_n(ring->consumer, position + room(*entry(ring, position)), __ATOMIC_RELEASE);
}
