// SPDX-License-Identifier: Apache-2.0
//
// Plain C baselines for the forwarding tables: pktbench's `c-probe` and `copy` competitors.
//
// Objects are passed as integer handles so that Swift callers need no unsafe pointers.

#pragma once

#include <stdint.h>

#include "cprobe_sealing.h"

/// Keys that `cprobe_look_up` looks up in one pass.
#define CPROBE_WANTED 262144

/// Frames that `cprobe_write_headers` goes through in one pass.
#define CPROBE_FRAMES 4096

/// Creates a contiguous linear-probing hash table with 8-byte keys and values and a load factor of
/// at most 0.5. Returns 0 if out of memory.
uint64_t cprobe_make(uint64_t entries);

void cprobe_free(uint64_t probe);

/// Inserts an entry. `key` must be new, nonzero and at most 48 bits; `value` must be below 64.
void cprobe_put(uint64_t probe, uint64_t key, uint64_t value);

/// Sets the lookup key at `index`, which must be below CPROBE_WANTED. The first CPROBE_FRAMES keys
/// are also the frames' destinations.
void cprobe_want(uint64_t probe, uint64_t index, uint64_t key);

/// Looks every wanted key up, 32 at a time: hash and prefetch all of them, then probe. Returns the
/// sum of the values.
uint64_t cprobe_look_up(uint64_t probe);

/// For every frame, 32 at a time: reads the key out of it, looks it up, copies 50 bytes of headers
/// in front of it and patches two lengths in them. Returns the sum of the values.
uint64_t cprobe_write_headers(uint64_t probe);

/// Allocates two pre-faulted blocks of `length` bytes. Returns 0 if out of memory.
uint64_t cprobe_make_copier(uint64_t length);

void cprobe_free_copier(uint64_t copier);

/// Copies the first block to the second.
void cprobe_copy(uint64_t copier);

/// Spins for about `count` CPU cycles and returns the number spent.
uint64_t cprobe_spend_cycles(uint64_t count);
