// SPDX-License-Identifier: Apache-2.0

#pragma once

/// Mounts a sysfs that shows the interfaces of the calling thread's network namespace, read-only
/// and nowhere in the tree of files: only whoever has the descriptor sees it, and it goes with
/// that. Returns a descriptor of its root, closed on exec, or -errno.
int clinux_mount_sysfs(void);
