// SPDX-License-Identifier: Apache-2.0
//
// Unix sockets for messages with descriptors, by which one daemon hands over to the next.
// Whatever can fail returns a negative errno.

#pragma once

#include <stddef.h>

/// Descriptors that a message may have, which is the kernel's limit.
#define CHANDOVER_DESCRIPTOR_COUNT 253

/// Listens at a path that only its owner may connect to, in the place of what is there.
int chandover_listen(const char* path);

/// Connects to one.
int chandover_connect(const char* path);

/// Waits for a connection; fails once the socket is shut down.
int chandover_accept(int listener);

/// The process at the other end, 0 if it is in another namespace; -EPERM if it is not root's.
int chandover_peer(int connection);

/// The same of whoever listens at the path of a stream socket.
int chandover_listener(const char* path);

/// Sends one message.
int chandover_send(int connection, const char* text, const int* descriptors, size_t count);

/// Waits so long for one message and returns its length, 0 at the end. `descriptors` has room for
/// as many as there can be, and `count` becomes their number.
int chandover_receive(int connection, int seconds, void* bytes, size_t capacity, int* descriptors,
                      size_t* count);
