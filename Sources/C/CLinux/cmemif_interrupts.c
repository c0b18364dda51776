// SPDX-License-Identifier: Apache-2.0
//
// Non-blocking memif interrupts. The client shares its eventfds' file flags, so it could clear
// O_NONBLOCK, saturate the counter and block write(2) forever. Interrupts therefore use the
// completion signal of io_submit(2), which never blocks.

#define _GNU_SOURCE
#include "cmemif.h"

#include <errno.h>
#include <linux/aio_abi.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

/// The maximum number of unreaped AIO completions.
#define COMPLETIONS_MAX 128

/// Shared by all workers. 0 if AIO is unavailable.
static aio_context_t context;

static void make_context(void) { syscall(SYS_io_setup, COMPLETIONS_MAX, &context); }

bool cmemif_adopt_event(int descriptor) {
  static pthread_once_t once = PTHREAD_ONCE_INIT;
  static const char wanted[] = "anon_inode:[eventfd]";
  char path[48], target[sizeof wanted] = {0};
  snprintf(path, sizeof path, "/proc/thread-self/fd/%d", descriptor);
  if (readlink(path, target, sizeof target) != sizeof wanted - 1 || strcmp(target, wanted))
    return false;
  pthread_once(&once, make_context);
  return true;
}

void cmemif_interrupt(int descriptor) {
  if (!context) {
    // This fallback blocks only if the client saturates the counter between the two calls.
    if (poll(&(struct pollfd){descriptor, POLLOUT, 0}, 1, 0) > 0)
      (void)!write(descriptor, &(uint64_t){1}, sizeof(uint64_t));
    return;
  }
  // An eventfd is always readable or writable, so the request completes immediately.
  struct iocb request = {.aio_lio_opcode = IOCB_CMD_POLL,
                         .aio_fildes = descriptor,
                         .aio_buf = POLLIN | POLLOUT,
                         .aio_flags = IOCB_FLAG_RESFD,
                         .aio_resfd = descriptor};
  struct iocb* requests[] = {&request};
  for (int attempt = 0; attempt < 4; attempt++) {
    if (syscall(SYS_io_submit, context, 1, requests) == 1 || errno != EAGAIN)
      return;
    struct io_event completions[COMPLETIONS_MAX];
    syscall(SYS_io_getevents, context, 0, COMPLETIONS_MAX, completions, &(struct timespec){0});
  }
}

void cmemif_clear(int descriptor) {
  uint64_t count;
  (void)!preadv2(descriptor, &(struct iovec){&count, sizeof count}, 1, -1, RWF_NOWAIT);
}
