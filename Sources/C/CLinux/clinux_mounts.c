// SPDX-License-Identifier: Apache-2.0

#define _GNU_SOURCE
#include "clinux_mounts.h"

#include <errno.h>
#include <linux/mount.h>
#include <sys/syscall.h>
#include <unistd.h>

// Uses raw system calls, because glibc has wrappers only from 2.36.
int clinux_mount_sysfs(void) {
  int context = syscall(SYS_fsopen, "sysfs", FSOPEN_CLOEXEC);
  if (context < 0)
    return -errno;
  int root = syscall(SYS_fsconfig, context, FSCONFIG_CMD_CREATE, NULL, NULL, 0);
  if (!root)
    root = syscall(SYS_fsmount, context, FSMOUNT_CLOEXEC, MOUNT_ATTR_RDONLY);
  int error = errno;
  close(context);
  return root < 0 ? -error : root;
}
