// SPDX-License-Identifier: Apache-2.0
//
// pktbench's `libsodium` competitor, which encrypts and decrypts with one libsodium call per
// message. Sealers are passed as integer handles.

#pragma once

#include <stdint.h>

enum cprobe_cipher {
  CPROBE_SECRETBOX,
  CPROBE_AES256GCM,
  CPROBE_CHACHA20POLY1305,
};

/// The cipher and memory layout of the test messages.
struct cprobe_texts {
  enum cprobe_cipher cipher;
  /// The number of messages. Message i starts at `i * stride + offset`.
  uint32_t count;
  uint32_t stride;
  uint32_t offset;
  uint32_t length;
  /// The number of keys, used round-robin. At most 64.
  uint32_t key_count;
};

/// Creates the messages and keys. Returns 0 if out of memory, if a tag does not fit on both sides
/// of each message, or if the CPU lacks the cipher.
uint64_t cprobe_make_sealer(struct cprobe_texts texts);

void cprobe_free_sealer(uint64_t sealer);

/// Encrypts messages in place, each at most once per `round`. Returns the number that succeeded.
uint64_t cprobe_seal(uint64_t sealer, uint32_t first, uint32_t count, uint64_t round);

/// Decrypts in place messages encrypted in the same `round`. Returns the number that succeeded.
uint64_t cprobe_open(uint64_t sealer, uint32_t first, uint32_t count, uint64_t round);
