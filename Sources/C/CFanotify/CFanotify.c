// SPDX-License-Identifier: Apache-2.0

#define _GNU_SOURCE
#include "CFanotify.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/fanotify.h>
#include <unistd.h>

int cfanotify_create(void) {
  int group = fanotify_init(FAN_CLASS_CONTENT | FAN_CLOEXEC | FAN_NONBLOCK,
                            O_RDONLY | O_CLOEXEC | O_NONBLOCK);
  return group < 0 ? -errno : group;
}

int cfanotify_watch(int group, const char* directory) {
  int result = fanotify_mark(group, FAN_MARK_ADD | FAN_MARK_ONLYDIR,
                             FAN_OPEN_PERM | FAN_EVENT_ON_CHILD, AT_FDCWD, directory);
  return result < 0 ? -errno : 0;
}

int cfanotify_next(int group) {
  struct fanotify_event_metadata event;
  while (read(group, &event, sizeof event) >= 0) {
    if (event.fd == FAN_NOFD)
      continue;
    if (event.pid != getpid())
      return event.fd;
    cfanotify_allow(group, event.fd);
  }
  return -errno;
}

int cfanotify_allow(int group, int event) {
  struct fanotify_response response = {.fd = event, .response = FAN_ALLOW};
  int result = write(group, &response, sizeof response) < 0 ? -errno : 0;
  close(event);
  return result;
}
