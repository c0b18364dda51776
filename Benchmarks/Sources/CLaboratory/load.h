// SPDX-License-Identifier: Apache-2.0
//
// A single-core traffic generator and sink for a switch between two shared-memory ports. It is
// built into pktbench with its own memif client, and into Benchmarks/dpdk-load.c with DPDK's
// drivers. See load.c for the commands.

#pragma once

#include <stdbool.h>
#include <stdint.h>

/// The maximum number of frames per driver call.
#ifndef LOAD_BURST
#define LOAD_BURST 64
#endif

enum {
  /// The maximum number of descriptors per ring.
  LOAD_RING_MAX = 4096,
  /// The buffer size: an odd number of cache lines, to spread frames over all cache sets.
  LOAD_BUFFER = 25 * 64,
};

/// Latency buckets as in HdrHistogram: exact below 128 ns, then 64 per power of two.
enum { LOAD_BUCKETS = 59 * 64 };

static inline unsigned load_bucket(uint64_t nanoseconds) {
  unsigned shift = 57 - (unsigned)__builtin_clzll(nanoseconds | 64);
  return shift * 64 + (unsigned)(nanoseconds >> shift);
}

/// Returns a bucket's inclusive upper bound in nanoseconds.
static inline uint64_t load_bucket_limit(unsigned bucket) {
  unsigned shift = bucket < 128 ? 0 : bucket / 64 - 1;
  return ((uint64_t)(bucket - shift * 64 + 1) << shift) - 1;
}

/// The operations of a port driver. The driver's private state follows in memory.
struct load_port {
  /// Reserves `count` TX buffers or returns false. They hold the `load_fill` pattern or an earlier
  /// frame.
  bool (*claim)(struct load_port*, uint8_t** buffers, unsigned count);
  /// Sends the claimed buffers with `length` bytes each. Returns the number enqueued.
  unsigned (*send)(struct load_port*, unsigned count, uint32_t length);
  /// Receives up to `LOAD_BURST` frames, which are valid until `release`.
  unsigned (*receive)(struct load_port*, const uint8_t** frames, uint32_t* lengths);
  void (*release)(struct load_port*, unsigned count);
};

/// Returns the number of descriptors per ring: WEFT_LOAD_RING, which pktbench sets, or 1024.
unsigned load_ring(void);

/// Writes the payload's pattern over a whole buffer.
void load_fill(uint8_t* buffer);

/// Executes commands from standard input until EOF. The `port` command opens ports passed as NULL.
void load_serve(struct load_port* entrance, struct load_port* outlet);

/// Prints an error to standard error and exits with status 1.
_Noreturn void load_fail(const char* format, ...) __attribute__((format(printf, 1, 2)));

/// Nanoseconds of CLOCK_MONOTONIC.
uint64_t load_now(void);

/// Connects to a memif server as interface 0, with one queue per direction. A leading @ in `path`
/// selects an abstract socket.
struct load_port* load_connect_memif(const char* path, bool is_silent);

// Operations specific to memif ports. `load_send_memif` takes a length per frame.

unsigned load_send_memif(struct load_port*, const uint32_t* lengths, unsigned count);
bool load_is_memif_connected(struct load_port*);
void load_close_memif(struct load_port*);

void load_pin(int core);

/// Starts the thread on another core with which `load_distance` exchanges cache lines.
void load_start_probe(int core);

/// Returns the core-to-core cache line latency in nanoseconds, or 0 without a probe thread.
unsigned load_distance(void);
