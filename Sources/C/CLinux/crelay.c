// SPDX-License-Identifier: Apache-2.0

#define _GNU_SOURCE
#include "crelay.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <linux/limits.h>
#include <string.h>
#include <sys/fsuid.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

static int open_socket(const char* path, struct sockaddr_un* address) {
  *address = (struct sockaddr_un){.sun_family = AF_UNIX};
  if (strlen(path) >= sizeof address->sun_path)
    return -ENAMETOOLONG;
  strcpy(address->sun_path, path);
  int descriptor = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  return descriptor < 0 ? -errno : descriptor;
}

/// Closes a socket after a failure and returns the negated errno.
static int give_up(int descriptor) {
  int error = errno;
  close(descriptor);
  return -error;
}

int crelay_listen(const char* path) {
  struct sockaddr_un address;
  int listener = open_socket(path, &address);
  if (listener < 0)
    return listener;
  struct stat old;
  if (lstat(path, &old) == 0 && S_ISSOCK(old.st_mode))
    unlink(path);
  mode_t mask = umask(0111);
  int result = bind(listener, (struct sockaddr*)&address, sizeof address);
  umask(mask);
  return result == 0 && listen(listener, SOMAXCONN) == 0 ? listener : give_up(listener);
}

int crelay_accept(int listener) {
  int connection = accept4(listener, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);
  return connection < 0 ? -errno : connection;
}

static int connect_to(const char* path) {
  struct sockaddr_un address;
  int server = open_socket(path, &address);
  if (server < 0)
    return server;
  return connect(server, (struct sockaddr*)&address, sizeof address) == 0 ? server
                                                                          : give_up(server);
}

int crelay_connect_as(int client, const char* path) {
  static gid_t groups[NGROUPS_MAX];
  struct ucred peer;
  socklen_t peer_length = sizeof peer;
  socklen_t groups_length = sizeof groups;
  if (getsockopt(client, SOL_SOCKET, SO_PEERCRED, &peer, &peer_length) != 0 ||
      getsockopt(client, SOL_SOCKET, SO_PEERGROUPS, groups, &groups_length) != 0)
    return -errno;
  if (geteuid() != 0)
    return peer.uid == geteuid() ? connect_to(path) : -EACCES;
  if (setgroups(groups_length / sizeof *groups, groups) != 0)
    return -errno;
  // A non-root fsuid also drops file capabilities. These calls report no errors, so verify them by
  // reading the values back.
  setfsgid(peer.gid);
  setfsuid(peer.uid);
  int server = (gid_t)setfsgid(-1) == peer.gid && (uid_t)setfsuid(-1) == peer.uid ? connect_to(path)
                                                                                  : -EPERM;
  setfsuid(0);
  setfsgid(getegid());
  setgroups(0, NULL);
  return server;
}

int crelay_fork(void) {
  pid_t child = fork();
  return child < 0 ? -errno : child;
}

int crelay_pipe(int* ends, int capacity) {
  if (pipe2(ends, O_CLOEXEC | O_NONBLOCK) != 0)
    return -errno;
  // Failure only reduces throughput.
  fcntl(ends[0], F_SETPIPE_SZ, capacity);
  return 0;
}

long crelay_splice(int source, int sink, size_t count) {
  ssize_t moved = splice(source, NULL, sink, NULL, count, SPLICE_F_NONBLOCK);
  return moved < 0 ? -errno : moved;
}
