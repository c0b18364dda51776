// SPDX-License-Identifier: Apache-2.0
//
// Shared memory for flow monitoring and packet capture, written by workers and tc programs and read
// by the daemon. It is in C so that bpf/ can compile the same counting and filtering code. On
// failure, constructors return NULL and set `errno`; other functions return a negated errno.

#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "cwatch_records.h"

/// Nanoseconds of CLOCK_MONOTONIC.
uint64_t cwatch_time(void);

// MARK: Flows

struct cwatch_table;

/// Creates a flow table, as a BPF map if `is_for_kernel`. `seed` keys the hash.
struct cwatch_table* cwatch_table_open(bool is_for_kernel, uint64_t seed, uint64_t now);
void cwatch_table_close(struct cwatch_table* table);
/// Returns the BPF map's descriptor, or -1 for a user-space table.
int cwatch_table_descriptor(const struct cwatch_table* table);
/// Returns the number of TCP connections and non-TCP frames that could not be given a slot.
uint64_t cwatch_table_lost(const struct cwatch_table* table);

/// Parses a frame's headers into `seen`. Returns false if the frame has no flow key.
bool cwatch_sight(const uint8_t* bytes, size_t count, struct cwatch_sighting* seen);
/// Counts a frame in its flow. Thread-safe.
void cwatch_table_note(struct cwatch_table* table, struct cwatch_sighting* seen);

/// A callback for each flow. `slot` is below 2¹⁷ and identifies the flow until it ends.
typedef void cwatch_visitor(void* context, const struct cwatch_flow* flow, uint32_t slot,
                            bool has_ended);

/// Reports and frees ended flows. Reports live flows once they survive a sweep, and whenever their
/// verdict or state changes. Only one thread may sweep at a time.
///
/// `is_last` ends all flows, and requires that all writers have stopped.
void cwatch_table_sweep(struct cwatch_table* table, uint64_t now, bool is_last,
                        cwatch_visitor* visit, void* context);
/// Visits all current flows.
void cwatch_table_list(const struct cwatch_table* table, cwatch_visitor* visit, void* context);

// MARK: Captures

struct cwatch_terms;

/// Creates capture parameters for all locations. Truncates the program to CWATCH_PROGRAM_LENGTH.
struct cwatch_terms* cwatch_terms_open(const struct cwatch_instruction* program, size_t count,
                                       uint32_t snap_length);
void cwatch_terms_close(struct cwatch_terms* terms);
/// Restricts a capture to at most CWATCH_PLACE_COUNT locations. Safe while workers are reading.
void cwatch_terms_place(struct cwatch_terms* terms, const uint32_t* places, size_t count);
/// Writes the capture parameters to the BPF map `capture_terms`.
int cwatch_terms_store(const struct cwatch_terms* terms, int map);
/// Whether the capture covers this location and direction.
bool cwatch_terms_want(const struct cwatch_terms* terms, uint32_t place, bool is_leaving);
/// Runs the filter on the first `count` of a frame's `length` bytes. Returns the number of bytes to
/// capture, or 0.
uint32_t cwatch_terms_filter(const struct cwatch_terms* terms, const uint8_t* bytes, size_t count,
                             uint32_t length);

/// A ring of captured frames from one worker, or from the kernel, to a single reader.
struct cwatch_ring;

/// Creates a ring of `length` bytes (a power of two), as a BPF ring buffer if `is_for_kernel`.
struct cwatch_ring* cwatch_ring_open(bool is_for_kernel, size_t length);
void cwatch_ring_close(struct cwatch_ring* ring);
/// Returns the BPF map's descriptor, or -1 for a worker's ring.
int cwatch_ring_descriptor(const struct cwatch_ring* ring);

/// Reserves a timestamped record followed by `captured` bytes, invisible to the reader until
/// published. Returns NULL and counts a loss if the ring is full.
struct cwatch_record* cwatch_ring_add(struct cwatch_ring* ring, uint32_t captured);
void cwatch_ring_publish(struct cwatch_ring* ring);
/// Returns the number of records that a worker dropped because the ring was full.
uint64_t cwatch_ring_lost(const struct cwatch_ring* ring);

/// Returns the oldest record, which is followed by its frame bytes, or NULL if empty.
const struct cwatch_record* cwatch_ring_peek(struct cwatch_ring* ring);
/// Releases the record returned by `cwatch_ring_peek`.
void cwatch_ring_skip(struct cwatch_ring* ring);
