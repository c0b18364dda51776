// SPDX-License-Identifier: Apache-2.0
//
// Pauses DPDK's vhost-user thread while a `client=1` port closes, to avoid a race in DPDK.
//
// If QEMU disconnects during `rte_vhost_driver_unregister`, that thread may queue a reconnect for a
// socket that is then freed, and the process crashes when a server next listens on the path. The
// thread takes no usable lock, so it is blocked in the callback of a dummy connection.

#include "library.h"

#include <rte_vhost.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

/// The pause timeout in seconds. A guest that stalls mid-message blocks the thread indefinitely.
#define PATIENCE 2

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t change = PTHREAD_COND_INITIALIZER;
static enum { running, pausing, paused } state;
/// The dummy socket's address. The path is empty unless it is registered with DPDK.
static struct sockaddr_un address = {.sun_family = AF_UNIX};

/// Blocks the vhost-user thread until `vhost_resume`.
static void wait_for_resume(int guest) {
  pthread_mutex_lock(&lock);
  if (state == pausing)
    state = paused;
  pthread_cond_broadcast(&change);
  while (state == paused)
    pthread_cond_wait(&change, &lock);
  pthread_mutex_unlock(&lock);
}

/// Makes DPDK connect to a dummy socket in `folder`, then disconnects. Returns false on failure.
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
