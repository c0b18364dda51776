// SPDX-License-Identifier: Apache-2.0
//
// CPU intrinsics that Swift lacks: atomic access to shared memory, prefetch, pause and the
// time-stamp counter.
//
// Swift's atomics own their storage, so they cannot be used on mapped memory, some of which is
// shared with the kernel.

#pragma once

#include <stdint.h>

static inline uint32_t cintrinsics_load_acquire_32(const uint32_t* word) {
  return __atomic_load_n(word, __ATOMIC_ACQUIRE);
}

static inline void cintrinsics_store_release_32(uint32_t* word, uint32_t value) {
  __atomic_store_n(word, value, __ATOMIC_RELEASE);
}

static inline uint32_t cintrinsics_load_relaxed_32(const uint32_t* word) {
  return __atomic_load_n(word, __ATOMIC_RELAXED);
}

static inline uint64_t cintrinsics_load_acquire_64(const uint64_t* word) {
  return __atomic_load_n(word, __ATOMIC_ACQUIRE);
}

static inline void cintrinsics_store_release_64(uint64_t* word, uint64_t value) {
  __atomic_store_n(word, value, __ATOMIC_RELEASE);
}

static inline uint64_t cintrinsics_load_relaxed_64(const uint64_t* word) {
  return __atomic_load_n(word, __ATOMIC_RELAXED);
}

static inline void cintrinsics_store_relaxed_64(uint64_t* word, uint64_t value) {
  __atomic_store_n(word, value, __ATOMIC_RELAXED);
}

static inline uint8_t cintrinsics_load_relaxed_8(const uint8_t* byte) {
  return __atomic_load_n(byte, __ATOMIC_RELAXED);
}

static inline void cintrinsics_store_relaxed_8(uint8_t* byte, uint8_t value) {
  __atomic_store_n(byte, value, __ATOMIC_RELAXED);
}

static inline void cintrinsics_add_relaxed_64(uint64_t* word, uint64_t value) {
  __atomic_fetch_add(word, value, __ATOMIC_RELAXED);
}

/// Adds atomically and returns the previous value.
static inline uint64_t cintrinsics_fetch_add_relaxed_64(uint64_t* word, uint64_t value) {
  return __atomic_fetch_add(word, value, __ATOMIC_RELAXED);
}

/// Strong compare-and-swap. Returns the previous value, which equals `expected` on success.
static inline uint64_t cintrinsics_compare_exchange_relaxed_64(uint64_t* word, uint64_t expected,
                                                               uint64_t value) {
  __atomic_compare_exchange_n(word, &expected, value, 0, __ATOMIC_RELAXED, __ATOMIC_RELAXED);
  return expected;
}

/// Compare-and-swap with acquire-release ordering, for transferring ownership of memory.
static inline uint64_t cintrinsics_compare_exchange_64(uint64_t* word, uint64_t expected,
                                                       uint64_t value) {
  __atomic_compare_exchange_n(word, &expected, value, 0, __ATOMIC_ACQ_REL, __ATOMIC_ACQUIRE);
  return expected;
}

/// Swaps atomically with a full barrier and returns the previous value.
static inline uint32_t cintrinsics_exchange_32(uint32_t* word, uint32_t value) {
  return __atomic_exchange_n(word, value, __ATOMIC_SEQ_CST);
}

/// Orders every earlier access before every later one, stores before loads included.
static inline void cintrinsics_fence_full(void) { __atomic_thread_fence(__ATOMIC_SEQ_CST); }

static inline void cintrinsics_fence_acquire(void) { __atomic_thread_fence(__ATOMIC_ACQUIRE); }

static inline void cintrinsics_fence_release(void) { __atomic_thread_fence(__ATOMIC_RELEASE); }

static inline void cintrinsics_prefetch(const void* address) { __builtin_prefetch(address, 0, 3); }

/// Tells the core that this is a spin loop.
static inline void cintrinsics_pause(void) {
#if defined(__x86_64__)
  __builtin_ia32_pause();
#elif defined(__aarch64__)
  __asm__ volatile("yield");
#endif
}

/// Scales a counter running at `hertz` to ticks of 2 to 4 GHz.
///
/// arm64 counters range from 1 MHz to over 1 GHz. The count is returned unchanged if the frequency
/// is unknown or above 4 GHz.
static inline uint64_t cintrinsics_ticks_of(uint64_t count, uint32_t hertz) {
  const uint32_t hertz_max = 4000000000;
  return hertz == 0 || hertz > hertz_max ? count : count * (hertz_max / hertz);
}

/// Reads a constant-rate clock that ticks at a few GHz, roughly the CPU frequency.
static inline uint64_t cintrinsics_ticks(void) {
#if defined(__x86_64__)
  return __builtin_ia32_rdtsc();
#elif defined(__aarch64__)
  uint64_t count, hertz;
  __asm__ volatile("mrs %0, cntvct_el0" : "=r"(count));
  __asm__("mrs %0, cntfrq_el0" : "=r"(hertz));
  return cintrinsics_ticks_of(count, (uint32_t)hertz);
#else
#error "Weft runs on amd64 and arm64"
#endif
}

/// Fetches the cache lines of `length` bytes for exclusive use. Any address is harmless.
static inline void cintrinsics_prefetch_for_writing(uintptr_t address, uint32_t length) {
  for (uintptr_t line = address & ~(uintptr_t)63; line < address + length; line += 64) {
#if defined(__x86_64__)
    // The builtin emits a read prefetch on baseline x86-64.
    __asm__ volatile("prefetchw (%0)" : : "r"(line));
#else
    __builtin_prefetch((const void*)line, 1, 3);
#endif
  }
}
