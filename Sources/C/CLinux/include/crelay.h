// SPDX-License-Identifier: Apache-2.0
//
// System calls for the Docker API proxy that Swift cannot import. Functions return a negated errno
// on failure. Descriptors are non-blocking and close-on-exec.

#pragma once

#include <stddef.h>

/// Listens on a world-writable Unix socket, replacing any socket at `path`.
int crelay_listen(const char* path);

/// Replaces the bind mount at `target` in another mount namespace by one of the file `source`.
int crelay_replace_mount(const char* source, const char* namespace_path, const char* target,
                         int is_read_only);

int crelay_accept(int listener);

/// Connects to a Unix socket with the file permissions of `client`'s peer.
///
/// The process must be single-threaded. Unless it runs as root, other users are rejected.
int crelay_connect_as(int client, const char* path);

/// As fork(2).
int crelay_fork(void);

/// Creates a pipe of about `capacity` bytes. `ends` must have two elements.
int crelay_pipe(int* ends, int capacity);

/// Splices up to `count` bytes to or from a pipe. Returns the number moved.
long crelay_splice(int source, int sink, size_t count);
