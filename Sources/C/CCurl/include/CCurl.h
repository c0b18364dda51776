// SPDX-License-Identifier: Apache-2.0

// One request of HTTPS by libcurl, whose answer is read piece by piece. Swift cannot call libcurl
// itself: its options are set by a function with a variable number of arguments.

#ifndef CCURL_H
#define CCURL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

typedef struct ccurl_transfer ccurl_transfer;

/// What has come of a transfer. Its pointers are good until the next call.
typedef struct {
  /// What has arrived of the body since the call before.
  const uint8_t* bytes;
  size_t length;
  /// The status of HTTP; 0 until it has arrived.
  long status;
  /// The seconds of the field `Retry-After`; 0 without one.
  long retry_after;
  bool is_over;
  /// Why it broke off; NULL if it did not.
  const char* failure;
} ccurl_progress;

/// Begins a GET, or a PATCH if `patch` is not NULL, that may take `seconds` in all.
///
/// Only the certificates in the file `authority` are trusted. No proxy is used, and no redirection
/// followed. All texts are copied. NULL if libcurl refuses.
ccurl_transfer* ccurl_open(const char* url, const char* authority, const char* token,
                           const char* patch, long seconds);

/// Waits at most so long for something to happen.
ccurl_progress ccurl_advance(ccurl_transfer* transfer, int milliseconds);

/// Returns when one of some transfers can be advanced, upon a signal, or after so long.
void ccurl_wait(ccurl_transfer* const* transfers, size_t count, int milliseconds);

/// Ends a transfer, be it over or not.
void ccurl_close(ccurl_transfer* transfer);

/// Gives the kernel what answers have taken and is free again; Swift does not see `malloc_trim`.
void ccurl_trim_memory(void);

#endif
