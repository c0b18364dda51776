// SPDX-License-Identifier: Apache-2.0
//
// What the proxy for Docker's API needs of the kernel and Glibc hides from Swift. Each function
// gives a negative errno if it fails. Descriptors do not block, and are closed at exec.

#pragma once

#include <stddef.h>

/// Listens at a unix socket that everybody may connect with, in the place of what was there.
int crelay_listen(const char* path);

/// The next connection of a listener.
int crelay_accept(int listener);

/// Connects with a unix socket by the rights of the user and groups at the other end of `client`.
///
/// Only for a process with one thread. Unless that is root's, other users are refused.
int crelay_connect_as(int client, const char* path);

/// As fork(2).
int crelay_fork(void);

/// Makes a pipe of about `capacity` bytes; `ends` has room for two.
int crelay_pipe(int* ends, int capacity);

/// Moves at most `count` bytes to or from a pipe without a copy; gives their number.
long crelay_splice(int source, int sink, size_t count);
