// SPDX-License-Identifier: Apache-2.0

// HTTPS requests with streamed responses, using libcurl. Swift cannot call libcurl directly because
// `curl_easy_setopt` is variadic.

#ifndef CCURL_H
#define CCURL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

typedef struct ccurl_transfer ccurl_transfer;

/// The state of a transfer. Pointers are valid until the next call.
typedef struct {
  /// Response body bytes received since the previous call.
  const uint8_t* bytes;
  size_t length;
  /// The HTTP status code, or 0 if not yet received.
  long status;
  /// The `Retry-After` header in seconds, or 0 if absent.
  long retry_after;
  bool is_over;
  /// The error message, or NULL.
  const char* failure;
} ccurl_progress;

/// Starts a GET, or a PATCH or POST if `body` is not NULL, with a total timeout of `seconds`.
///
/// Trusts only the CA file `authority`, uses no proxy and follows no redirects. Copies all strings.
/// Returns NULL on failure.
ccurl_transfer* ccurl_open(const char* url, const char* authority, const char* token,
                           const char* body, bool is_patch, long seconds);

/// Waits up to `milliseconds` for I/O and advances the transfer.
ccurl_progress ccurl_advance(ccurl_transfer* transfer, int milliseconds);

/// Blocks until a transfer is ready, a signal arrives or the timeout expires.
void ccurl_wait(ccurl_transfer* const* transfers, size_t count, int milliseconds);

void ccurl_close(ccurl_transfer* transfer);

#endif
