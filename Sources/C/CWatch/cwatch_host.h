// SPDX-License-Identifier: Apache-2.0
//
// User-space definitions for the headers shared with bpf/.
#pragma once

#include <linux/bpf.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "CWatch.h"

typedef const struct {
  const uint8_t* bytes;
  size_t count;
} cwatch_frame;

static inline int cwatch_load(cwatch_frame* frame, size_t offset, void* target, size_t length) {
  if (offset + length > frame->count)
    return -1;
  memcpy(target, frame->bytes + offset, length);
  return 0;
}

#define cwatch_now cwatch_time

/// Creates a BPF map. Returns -1 and sets `errno` on failure.
static inline int cwatch_make_map(const char* name, __u32 type, __u32 flags, __u32 key_size,
                                  __u32 value_size, __u32 count) {
  union bpf_attr map;
  memset(&map, 0, sizeof map);
  map.map_type = type;
  map.map_flags = flags;
  map.key_size = key_size;
  map.value_size = value_size;
  map.max_entries = count;
  strncpy(map.map_name, name, sizeof map.map_name - 1);
  return syscall(SYS_bpf, BPF_MAP_CREATE, &map, sizeof map);
}
