// SPDX-License-Identifier: Apache-2.0

#define _GNU_SOURCE
#include "clinux_mounts.h"

#include <errno.h>
#include <sys/mount.h>
#include <unistd.h>

int clinux_mount_sysfs(void) {
  int context = fsopen("sysfs", FSOPEN_CLOEXEC);
  if (context < 0)
    return -errno;
  int root = fsconfig(context, FSCONFIG_CMD_CREATE, NULL, NULL, 0);
  if (!root)
    root = fsmount(context, FSMOUNT_CLOEXEC, MOUNT_ATTR_RDONLY);
  int error = errno;
  close(context);
  return root < 0 ? -error : root;
}
