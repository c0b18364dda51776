// SPDX-License-Identifier: Apache-2.0

#pragma once

/// Creates a detached, read-only sysfs mount for the calling thread's network namespace. Returns a
/// close-on-exec descriptor of its root, or -errno. Closing the descriptor unmounts it.
int clinux_mount_sysfs(void);
