// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
//
// The map definition common to all XDP programs. Each loaded program has its own instance.
#pragma once

#include <linux/bpf.h>

#include <bpf/bpf_helpers.h>

#include "cprograms_layout.h"

/// The AF_XDP socket of each receive queue.
struct {
  __uint(type, BPF_MAP_TYPE_XSKMAP);
  __uint(max_entries, CPROGRAMS_QUEUE_COUNT);
  __type(key, __u32);
  __type(value, __u32);
} sockets SEC(".maps");
