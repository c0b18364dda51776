// SPDX-License-Identifier: Apache-2.0
//
// What a tester needs of a port. A driver's own state follows it in memory.

#pragma once

#include "include/claboratory_tester.h"
#include "load.h"

struct tester_port_status {
  /// Frames that arrived and found no room; frames that were taken for sending and then dropped.
  uint64_t receive_drops, send_drops;
  bool is_up, is_gone;
};

struct tester_port {
  /// Gives up to `count` buffers of `TESTER_LENGTH_MAX` bytes; `count` is `LOAD_BURST` at most.
  unsigned (*claim)(struct tester_port*, uint8_t** buffers, unsigned count);
  /// Follows each `claim`, with its result as `count`; gives how many of the first it took.
  unsigned (*send)(struct tester_port*, const uint32_t* lengths, unsigned count);
  /// Gives up to `LOAD_BURST` frames, which stay until `release`; also keeps sending going.
  unsigned (*receive)(struct tester_port*, const uint8_t** frames, uint32_t* lengths);
  void (*release)(struct tester_port*, unsigned count);
  /// May make system calls.
  struct tester_port_status (*status)(struct tester_port*);
  /// Frees it, too.
  void (*close)(struct tester_port*);
  uint64_t mac;
};

/// A tester that owns the port; null and a sentence if there is no memory.
struct tester* tester_make(struct tester_port*, char* sentence);

/// Writes a sentence, and gives null.
void* tester_fail(char* sentence, const char* format, ...) __attribute__((format(printf, 2, 3)));
