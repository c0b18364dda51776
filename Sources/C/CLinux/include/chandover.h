// SPDX-License-Identifier: Apache-2.0
//
// Unix sockets that pass file descriptors from the old daemon to the new one. Functions return a
// negated errno on failure.

#pragma once

#include <stddef.h>

/// The kernel's limit on descriptors per message (SCM_MAX_FD).
#define CHANDOVER_DESCRIPTOR_COUNT 253

/// Listens on a socket with mode 0600, replacing any file at `path`.
int chandover_listen(const char* path);

int chandover_connect(const char* path);

/// Waits for a connection; fails once the socket is shut down.
int chandover_accept(int listener);

/// Returns the peer's PID, 0 if it is outside this PID namespace, or -EPERM if it is not root.
int chandover_peer(int connection);

/// Like `chandover_peer`, for the process listening on the stream socket at `path`.
int chandover_listener(const char* path);

int chandover_send(int connection, const char* text, const int* descriptors, size_t count);

/// Waits up to `seconds` for a message. Returns its length, or 0 at EOF. `descriptors` must have
/// CHANDOVER_DESCRIPTOR_COUNT elements; `count` is set to the number received.
int chandover_receive(int connection, int seconds, void* bytes, size_t capacity, int* descriptors,
                      size_t* count);
