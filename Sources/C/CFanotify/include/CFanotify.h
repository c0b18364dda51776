// SPDX-License-Identifier: Apache-2.0

// Wrappers for fanotify(7) permission events. Each function returns -errno on failure.

#pragma once

/// Returns the non-blocking, close-on-exec descriptor of a new group.
int cfanotify_create(void);

/// Makes each open of a file directly in the directory wait for `cfanotify_allow`.
int cfanotify_watch(int group, const char* directory);

/// Returns the descriptor of the next waiting open. The calling process's own opens are allowed.
int cfanotify_next(int group);

/// Lets an open proceed, and closes its descriptor.
int cfanotify_allow(int group, int event);
