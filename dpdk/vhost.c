// SPDX-License-Identifier: Apache-2.0
//
// Pauses the one thread on which DPDK talks with all guests, while a port with `client=1` closes.
//
// DPDK does not keep the two apart. If QEMU hangs up while `rte_vhost_driver_unregister` runs, that
// thread may queue a reconnection for a socket that is then freed, and the process crashes when
// somebody next listens at the path. There is no lock that the thread takes, so it is kept busy: it
// waits in the callback of a connection of our own.

#include "library.h"

#include <rte_vhost.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

/// Seconds to wait for the thread. A guest that stands still within a message holds it for ever.
#define PATIENCE 2

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t change = PTHREAD_COND_INITIALIZER;
static enum { running, pausing, paused } state;
/// Our own socket while DPDK has it; its path is empty otherwise.
static struct sockaddr_un address = {.sun_family = AF_UNIX};

/// On the thread of vhost-user.
static void wait_for_resume(int guest) {
  pthread_mutex_lock(&lock);
  if (state == pausing)
    state = paused;
  pthread_cond_broadcast(&change);
  while (state == paused)
    pthread_cond_wait(&change, &lock);
  pthread_mutex_unlock(&lock);
}

/// Has DPDK connect to a socket in the folder, and hangs up; false if that fails.
static bool hang_up_in(const char* folder) {
  static const struct rte_vhost_device_ops callbacks = {.destroy_connection = wait_for_resume};
  char* path = address.sun_path;
  snprintf(path, sizeof address.sun_path, "%s/pause", folder);
  if (rte_vhost_driver_register(path, RTE_VHOST_USER_CLIENT | RTE_VHOST_USER_NO_RECONNECT) != 0) {
    path[0] = 0;
    return false;
  }
  int listener = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
  bool is_connected = bind(listener, (void*)&address, sizeof address) == 0 &&
                      listen(listener, 1) == 0 &&
                      rte_vhost_driver_callback_register(path, &callbacks) == 0 &&
                      rte_vhost_driver_start(path) == 0;
  close(listener);
  unlink(path);
  return is_connected;
}

void vhost_pause(void) {
  char folder[] = "/run/weft-vhost-XXXXXX";
  if (!mkdtemp(folder))
    return;
  pthread_mutex_lock(&lock);
  state = pausing;
  bool is_coming = hang_up_in(folder);
  rmdir(folder);
  struct timespec end;
  clock_gettime(CLOCK_MONOTONIC, &end);
  end.tv_sec += PATIENCE;
  while (is_coming && state == pausing)
    is_coming = pthread_cond_clockwait(&change, &lock, CLOCK_MONOTONIC, &end) == 0;
  if (state == pausing)
    state = running;
  pthread_mutex_unlock(&lock);
}

void vhost_resume(void) {
  pthread_mutex_lock(&lock);
  state = running;
  pthread_cond_broadcast(&change);
  pthread_mutex_unlock(&lock);
  if (address.sun_path[0])
    rte_vhost_driver_unregister(address.sun_path);
  address.sun_path[0] = 0;
}
