// SPDX-License-Identifier: Apache-2.0
//
// What the driver for memif needs of C: messages with descriptors, a client's memory mapped so that
// no change of it can end this process, interrupts that never wait, and accesses to shared words
// that the compiler may neither repeat nor leave out.
//
// Functions that can fail return -errno.

#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/// Takes a connection that waits at a listening socket; neither call on it will wait.
int cmemif_accept(int listener);

/// Receives one message of at most `capacity` bytes and returns its length; 0 at the end, and
/// -EMSGSIZE for a longer one. `descriptor` becomes the one that came with it, or -1.
int cmemif_receive(int connection, void* bytes, size_t capacity, int* descriptor);

/// Sends one message, with a descriptor unless that is negative.
int cmemif_send(int connection, const void* bytes, size_t length, int descriptor);

/// A client's file, mapped.
struct cmemif_region {
  void* base;
  /// Bytes that are mapped.
  size_t length;
  /// Whether it is of huge pages, which come from a pool and not from this process's allowance.
  bool is_huge;
  /// Its place among all that are watched.
  unsigned place;
};

/// Maps `length` bytes of a file; -EMEDIUMTYPE if it is neither of tmpfs nor of hugetlbfs, as a
/// page of any other could take for ever, and -ERANGE if it is shorter.
///
/// Should a page of it be gone when it is touched, all of it becomes private zeros and the event
/// counter `alarm` is signalled, in place of SIGBUS.
int cmemif_map(int descriptor, size_t length, int alarm, struct cmemif_region* region);

/// Whether that has happened.
bool cmemif_is_lost(const struct cmemif_region* region);

/// Unmaps a region that nobody touches any more.
void cmemif_unmap(const struct cmemif_region* region);

/// Whether a descriptor is an event counter; if so, `cmemif_interrupt` is ready for it.
bool cmemif_adopt_event(int descriptor);

/// Signals a client's event counter without waiting, whatever the client has done to it.
void cmemif_interrupt(int descriptor);

/// Sets a client's event counter to zero without waiting.
void cmemif_clear(int descriptor);

static inline uint16_t cmemif_load_16(const void* word) {
  return __atomic_load_n((const uint16_t*)word, __ATOMIC_ACQUIRE);
}

static inline void cmemif_store_16(void* word, uint16_t value) {
  __atomic_store_n((uint16_t*)word, value, __ATOMIC_RELEASE);
}

/// Asks for the cache line of `address`, to be written soon.
static inline void cmemif_prefetch_for_writing(const void* address) {
#if defined(__x86_64__)
  // The builtin asks for reading unless every processor of the target knows this instruction; those
  // that do not know it pass over it.
  __asm__ volatile("prefetchw %0" : : "m"(*(const char*)address));
#else
  __builtin_prefetch(address, 1, 3);
#endif
}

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
