// SPDX-License-Identifier: Apache-2.0
//
// The load program: generator and sink on one core, for a switch between two ports in shared
// memory. It is built twice, into pktbench with our own memif client, and with DPDK's drivers by
// Benchmarks/dpdk-load.c. load.c has its commands.

#pragma once

#include <stdbool.h>
#include <stdint.h>

enum {
  /// Frames in one call of a driver, at most.
  LOAD_BURST = 64,
  /// Descriptors of a ring.
  LOAD_RING = 1024,
  /// Bytes of a buffer: an odd number of cache lines, so that frames begin in all sets of a cache.
  LOAD_BUFFER = 25 * 64,
};

/// Times are counted as HdrHistogram does: exactly below 128 ns, then in 64 buckets for each power
/// of two.
enum { LOAD_BUCKETS = 59 * 64 };

static inline unsigned load_bucket(uint64_t nanoseconds) {
  unsigned shift = 57 - (unsigned)__builtin_clzll(nanoseconds | 64);
  return shift * 64 + (unsigned)(nanoseconds >> shift);
}

/// The longest time in a bucket.
static inline uint64_t load_bucket_limit(unsigned bucket) {
  unsigned shift = bucket < 128 ? 0 : bucket / 64 - 1;
  return ((uint64_t)(bucket - shift * 64 + 1) << shift) - 1;
}

/// A client's end of a port. A driver's own state follows it in memory.
struct load_port {
  /// Gives `count` buffers to write frames into, or false. They hold what `load_fill` writes, or
  /// an earlier frame of this port.
  bool (*claim)(struct load_port*, uint8_t** buffers, unsigned count);
  /// Sends the claimed buffers with `length` bytes each; gives how many the ring took.
  unsigned (*send)(struct load_port*, unsigned count, uint32_t length);
  /// Gives up to `LOAD_BURST` frames, which stay until `release`.
  unsigned (*receive)(struct load_port*, const uint8_t** frames, uint32_t* lengths);
  void (*release)(struct load_port*, unsigned count);
};

/// Writes the payload's pattern over a whole buffer.
void load_fill(uint8_t* buffer);

/// Carries out the commands of standard input until it ends. Ports that are null are opened by the
/// command `port`.
void load_serve(struct load_port* entrance, struct load_port* outlet);

/// Says why on standard error and ends the process with status 1.
_Noreturn void load_fail(const char* format, ...) __attribute__((format(printf, 1, 2)));

/// Nanoseconds of CLOCK_MONOTONIC.
uint64_t load_now(void);

/// Connects to the memif server at a socket's file, or at an abstract name behind @, as interface 0
/// with one queue each way.
struct load_port* load_connect_memif(const char* path, bool is_silent);

// Of such a port: `send` for frames that differ in length; whether the server is there; the end.

unsigned load_send_memif(struct load_port*, const uint32_t* lengths, unsigned count);
bool load_is_memif_connected(struct load_port*);
void load_close_memif(struct load_port*);

/// Keeps the calling thread on a core.
void load_pin(int core);

/// Starts the thread on another core with which `load_distance` exchanges cache lines.
void load_start_probe(int core);

/// Nanoseconds that a cache line takes from this core to that one; 0 without such a thread.
unsigned load_distance(void);
