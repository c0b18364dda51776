// SPDX-License-Identifier: Apache-2.0
//
// Flows and captures: the memory in which workers and tc programs leave them, what workers call to
// do so, and how the daemon takes them out. It is C as bpf/ compiles the same counting and the same
// filter. What makes something returns null with `errno`; what else can fail, a negative errno.

#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "cwatch_records.h"

/// Nanoseconds of CLOCK_MONOTONIC.
uint64_t cwatch_time(void);

// MARK: Flows

struct cwatch_table;

/// Makes an empty table, as a map of BPF if `is_for_kernel`. `seed` makes its slots unpredictable.
struct cwatch_table* cwatch_table_open(bool is_for_kernel, uint64_t seed);
void cwatch_table_close(struct cwatch_table* table);
/// That of its map; -1 if it has none.
int cwatch_table_descriptor(const struct cwatch_table* table);
/// Connections of TCP, and frames of other protocols, that found no room.
uint64_t cwatch_table_lost(const struct cwatch_table* table);

/// Fills in what a frame's headers say; false if it is of no connection.
bool cwatch_sight(const uint8_t* bytes, size_t count, struct cwatch_sighting* seen);
/// Counts a frame; from any thread.
void cwatch_table_note(struct cwatch_table* table, struct cwatch_sighting* seen);

/// Is shown a flow; `slot` is below 2¹⁷, and the flow's own until it has ended.
typedef void cwatch_visitor(void* context, const struct cwatch_flow* flow, uint32_t slot,
                            bool has_ended);

/// Shows the flows that have ended, and frees their slots; and those that go on, when they have
/// lasted for a sweep and when their verdict or state changes. From one thread at a time.
///
/// If it `is_last` all flows end; nobody may count any more.
void cwatch_table_sweep(struct cwatch_table* table, uint64_t now, bool is_last,
                        cwatch_visitor* visit, void* context);
/// Shows all flows that go on.
void cwatch_table_list(const struct cwatch_table* table, cwatch_visitor* visit, void* context);

// MARK: Captures

struct cwatch_terms;

/// The terms of a capture of all places; only as many instructions are taken as fit.
struct cwatch_terms* cwatch_terms_open(const struct cwatch_instruction* program, size_t count,
                                       uint32_t snap_length);
void cwatch_terms_close(struct cwatch_terms* terms);
/// Has it be about these places, as many as fit; workers may be reading it.
void cwatch_terms_place(struct cwatch_terms* terms, const uint32_t* places, size_t count);
/// Writes it into the map `capture_terms`.
int cwatch_terms_store(const struct cwatch_terms* terms, int map);
/// Whether frames are wanted that come in at a place, or leave there.
bool cwatch_terms_want(const struct cwatch_terms* terms, uint32_t place, bool is_leaving);
/// How many bytes of a frame of `length` bytes are wanted, by its first `count`; 0 if none are.
uint32_t cwatch_terms_filter(const struct cwatch_terms* terms, const uint8_t* bytes, size_t count,
                             uint32_t length);

/// Records on their way from one worker, or from the kernel, to one reader.
struct cwatch_ring;

/// Makes one of `length` bytes, a power of two; a ring buffer of BPF if `is_for_kernel`.
struct cwatch_ring* cwatch_ring_open(bool is_for_kernel, size_t length);
void cwatch_ring_close(struct cwatch_ring* ring);
/// That of its map; -1 if it has none.
int cwatch_ring_descriptor(const struct cwatch_ring* ring);

/// Begins a record, with the time and room for `captured` bytes behind it; null, and counted as
/// lost, if the ring is full. It is the worker's until it publishes.
struct cwatch_record* cwatch_ring_add(struct cwatch_ring* ring, uint32_t captured);
void cwatch_ring_publish(struct cwatch_ring* ring);
/// Records that a worker found no room for.
uint64_t cwatch_ring_lost(const struct cwatch_ring* ring);

/// The oldest record, with its bytes behind it; null if there is none.
const struct cwatch_record* cwatch_ring_peek(struct cwatch_ring* ring);
/// Gives the room of that record back.
void cwatch_ring_skip(struct cwatch_ring* ring);
