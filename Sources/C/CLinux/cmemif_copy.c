// SPDX-License-Identifier: Apache-2.0
//
// Copies long frames to and from a client's memory. One prefetch beside each copied cache line
// keeps the load on the memory even, whereas a burst of prefetches waits for free fill buffers.

#include "cmemif.h"

enum { LINE = 64 };

#define INLINED static inline __attribute__((always_inline))

typedef char half_line __attribute__((vector_size(LINE / 2), aligned(1), may_alias));

INLINED void copy_line(char* target, const char* source) {
  *(half_line*)target = *(const half_line*)source;
  *(half_line*)(target + LINE / 2) = *(const half_line*)(source + LINE / 2);
}

INLINED void copy(char* target, const char* source, size_t length, uintptr_t ahead,
                  bool is_for_writing) {
  for (size_t offset = 0; offset + LINE < length; offset += LINE) {
    const void* line = (const void*)(ahead + offset + LINE);
    if (is_for_writing)
      cmemif_prefetch_for_writing(line);
    else
      __builtin_prefetch(line);
    copy_line(target + offset, source + offset);
  }
  copy_line(target + length - LINE, source + length - LINE);
}

#if defined(__x86_64__)

static bool has_avx2;

__attribute__((constructor)) static void detect_avx2(void) {
  __builtin_cpu_init();
  has_avx2 = __builtin_cpu_supports("avx2");
}

/// 512-bit vectors are no faster, since the caches are the limit.
__attribute__((target("avx2"), noinline)) static void
cmemif_copy_avx2(void* target, const void* source, size_t length, uintptr_t ahead, bool writes) {
  copy(target, source, length, ahead, writes);
}

#endif

void cmemif_copy_long(void* target, const void* source, size_t length, const void* ahead,
                      bool is_for_writing) {
#if defined(__x86_64__)
  if (has_avx2)
    return cmemif_copy_avx2(target, source, length, (uintptr_t)ahead, is_for_writing);
#endif
  copy(target, source, length, (uintptr_t)ahead, is_for_writing);
}
