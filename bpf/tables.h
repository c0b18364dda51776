// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
//
// Helpers for declaring and reading the tc programs' maps.
#pragma once

#include "parsing.h"

#define MAP(name, kind, flags, count, Key, Value)                                                  \
  struct {                                                                                         \
    __uint(type, kind);                                                                            \
    __uint(map_flags, flags);                                                                      \
    __uint(max_entries, count);                                                                    \
    __type(key, Key);                                                                              \
    __type(value, Value);                                                                          \
  } name SEC(".maps")
#define ARRAY_OF_MAPS(name, count, Inner)                                                          \
  struct {                                                                                         \
    __uint(type, BPF_MAP_TYPE_ARRAY_OF_MAPS);                                                      \
    __uint(max_entries, count);                                                                    \
    __uint(key_size, sizeof(__u32));                                                               \
    __uint(value_size, sizeof(__u32));                                                             \
    __array(values, Inner);                                                                        \
  } name SEC(".maps")
#define HASH(name, ...) MAP(name, BPF_MAP_TYPE_HASH, BPF_F_NO_PREALLOC, __VA_ARGS__)

static __always_inline void* find(void* map, __u32 key) { return bpf_map_lookup_elem(map, &key); }
