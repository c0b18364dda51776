// SPDX-License-Identifier: Apache-2.0

#include "CSurvey.h"

#include <errno.h>
#include <sys/socket.h>
#include <sys/timex.h>
#include <unistd.h>

int csurvey_clock_is_kept(void) {
  struct timex state = {.modes = 0};
  if (adjtimex(&state) < 0)
    return -errno;
  return (state.status & STA_UNSYNC) == 0;
}

int csurvey_try_packet_socket(void) {
  int descriptor = socket(AF_XDP, SOCK_RAW | SOCK_CLOEXEC, 0);
  if (descriptor < 0)
    return -errno;
  close(descriptor);
  return 0;
}
