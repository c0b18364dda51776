// SPDX-License-Identifier: Apache-2.0
//
// C support for the memif driver: descriptor passing, crash-proof mapping of client memory,
// non-blocking interrupts, and atomic access to shared words.
//
// Functions return -errno on failure.

#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/// Accepts a connection as a non-blocking socket.
int cmemif_accept(int listener);

/// Receives a message. Returns its length, 0 at EOF, or -EMSGSIZE if it exceeds `capacity`. Sets
/// `descriptor` to the passed descriptor, or -1.
int cmemif_receive(int connection, void* bytes, size_t capacity, int* descriptor);

/// Sends one message, with a descriptor unless that is negative.
int cmemif_send(int connection, const void* bytes, size_t length, int descriptor);

/// A mapped region of client memory.
struct cmemif_region {
  void* base;
  size_t length;
  /// Whether the region uses huge pages, which are not charged to this process's memory limit.
  bool is_huge;
  /// The region's slot in the SIGBUS handler's table.
  unsigned place;
};

/// Maps `length` bytes of a file. Returns -ERANGE if it is too short, or -EMEDIUMTYPE unless it is
/// on tmpfs or hugetlbfs, since other page faults could block indefinitely.
///
/// If an access would raise SIGBUS, the region is replaced with private zero pages and the eventfd
/// `alarm` is signalled.
int cmemif_map(int descriptor, size_t length, int alarm, struct cmemif_region* region);

/// Whether the region was replaced with zero pages after a SIGBUS.
bool cmemif_is_lost(const struct cmemif_region* region);

/// Unmaps a region, which must no longer be in use.
void cmemif_unmap(const struct cmemif_region* region);

/// Checks that the descriptor is an eventfd and prepares for `cmemif_interrupt`.
bool cmemif_adopt_event(int descriptor);

/// Signals a client's eventfd without blocking, even if the client cleared O_NONBLOCK.
void cmemif_interrupt(int descriptor);

/// Resets a client's eventfd without blocking.
void cmemif_clear(int descriptor);

static inline uint16_t cmemif_load_16(const void* word) {
  return __atomic_load_n((const uint16_t*)word, __ATOMIC_ACQUIRE);
}

static inline void cmemif_store_16(void* word, uint16_t value) {
  __atomic_store_n((uint16_t*)word, value, __ATOMIC_RELEASE);
}

static inline void cmemif_prefetch_for_writing(const void* address) {
#if defined(__x86_64__)
  // The builtin emits a read prefetch on baseline x86-64. CPUs without PREFETCHW treat it as a
  // no-op.
  __asm__ volatile("prefetchw %0" : : "m"(*(const char*)address));
#else
  __builtin_prefetch(address, 1, 3);
#endif
}

/// As memcpy, for at least 64 bytes. Also prefetches as many bytes of the buffer `ahead`, except
/// for its first cache line; that buffer may be shorter.
void cmemif_copy_long(void* target, const void* source, size_t length, const void* ahead,
                      bool is_for_writing);

/// As memcpy; short frames are copied without a call.
static inline __attribute__((always_inline)) void cmemif_copy(void* target, const void* source,
                                                              size_t length) {
  char* to = target;
  const char* from = source;
  if (length - 32 > 192 - 32) {
    __builtin_memcpy(to, from, length);
  } else if (length <= 64) {
    __builtin_memcpy(to, from, 32);
    __builtin_memcpy(to + length - 32, from + length - 32, 32);
  } else {
    __builtin_memcpy(to, from, 64);
    if (length > 128)
      __builtin_memcpy(to + 64, from + 64, 64);
    __builtin_memcpy(to + length - 64, from + length - 64, 64);
  }
}
