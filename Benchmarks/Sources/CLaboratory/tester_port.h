// SPDX-License-Identifier: Apache-2.0
//
// The tester's port driver interface. A driver's private state follows `tester_port` in memory.

#pragma once

#include "include/claboratory_tester.h"
#include "load.h"

struct tester_port_status {
  /// Frames dropped on receive, and frames dropped after being accepted for sending.
  uint64_t receive_drops, send_drops;
  bool is_up, is_gone;
};

struct tester_port {
  /// Reserves up to `count` (at most `LOAD_BURST`) TX buffers of `TESTER_LENGTH_MAX` bytes.
  unsigned (*claim)(struct tester_port*, uint8_t** buffers, unsigned count);
  /// Must follow each `claim`, with its result as `count`. Returns the number of frames accepted.
  unsigned (*send)(struct tester_port*, const uint32_t* lengths, unsigned count);
  /// Receives up to `LOAD_BURST` frames, valid until `release`. Also drives pending TX.
  unsigned (*receive)(struct tester_port*, const uint8_t** frames, uint32_t* lengths);
  void (*release)(struct tester_port*, unsigned count);
  /// May make system calls.
  struct tester_port_status (*status)(struct tester_port*);
  /// Closes and frees the port.
  void (*close)(struct tester_port*);
  uint64_t mac;
};

/// Creates a tester that owns the port. Returns NULL and an error message if out of memory.
struct tester* tester_make(struct tester_port*, char* sentence);

/// Formats an error message into `sentence` and returns NULL.
void* tester_fail(char* sentence, const char* format, ...) __attribute__((format(printf, 2, 3)));
