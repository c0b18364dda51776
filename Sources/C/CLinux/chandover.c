// SPDX-License-Identifier: Apache-2.0

#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif

#include "chandover.h"

#include <errno.h>
#include <poll.h>
#include <stdbool.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

union control {
  struct cmsghdr header;
  char bytes[CMSG_SPACE(CHANDOVER_DESCRIPTOR_COUNT * sizeof(int))];
};

/// Listens at a path, or connects to it.
static int open_at(const char* path, int type, bool listens) {
  struct sockaddr_un address = {.sun_family = AF_UNIX};
  if (strlen(path) >= sizeof address.sun_path)
    return -ENAMETOOLONG;
  strcpy(address.sun_path, path);
  int descriptor = socket(AF_UNIX, type | SOCK_CLOEXEC, 0);
  if (descriptor < 0)
    return -errno;
  const struct sockaddr* name = (const struct sockaddr*)&address;
  if (listens)
    unlink(path);
  // The socket file inherits the socket's mode.
  if (listens ? !fchmod(descriptor, 0600) && !bind(descriptor, name, sizeof address) &&
                    !listen(descriptor, 4)
              : !connect(descriptor, name, sizeof address))
    return descriptor;
  int error = errno;
  close(descriptor);
  return -error;
}

int chandover_listen(const char* path) { return open_at(path, SOCK_SEQPACKET, true); }

int chandover_connect(const char* path) { return open_at(path, SOCK_SEQPACKET, false); }

int chandover_accept(int listener) {
  // Poll first: a blocked accept reserves a descriptor number while it waits.
  if (poll(&(struct pollfd){listener, POLLIN, 0}, 1, -1) < 0)
    return -errno;
  int connection = accept4(listener, NULL, NULL, SOCK_CLOEXEC);
  return connection < 0 ? -errno : connection;
}

int chandover_peer(int connection) {
  struct ucred peer;
  socklen_t length = sizeof peer;
  if (getsockopt(connection, SOL_SOCKET, SO_PEERCRED, &peer, &length))
    return -errno;
  return peer.uid ? -EPERM : peer.pid;
}

int chandover_listener(const char* path) {
  int connection = open_at(path, SOCK_STREAM | SOCK_NONBLOCK, false);
  if (connection < 0)
    return connection;
  int process = chandover_peer(connection);
  close(connection);
  return process;
}

int chandover_send(int connection, const char* text, const int* descriptors, size_t count) {
  if (count > CHANDOVER_DESCRIPTOR_COUNT)
    return -EMSGSIZE;
  union control control = {0};
  struct iovec piece = {(void*)text, strlen(text)};
  struct msghdr message = {.msg_iov = &piece, .msg_iovlen = 1};
  if (count) {
    message.msg_control = &control;
    message.msg_controllen = CMSG_SPACE(count * sizeof(int));
    control.header.cmsg_len = CMSG_LEN(count * sizeof(int));
    control.header.cmsg_level = SOL_SOCKET;
    control.header.cmsg_type = SCM_RIGHTS;
    memcpy(CMSG_DATA(&control.header), descriptors, count * sizeof(int));
  }
  return sendmsg(connection, &message, MSG_NOSIGNAL) < 0 ? -errno : 0;
}

int chandover_receive(int connection, int seconds, void* bytes, size_t capacity, int* descriptors,
                      size_t* count) {
  *count = 0;
  int ready = poll(&(struct pollfd){connection, POLLIN, 0}, 1, seconds * 1000);
  if (ready <= 0)
    return ready ? -errno : -ETIMEDOUT;
  union control control;
  struct iovec piece = {bytes, capacity};
  struct msghdr message = {.msg_iov = &piece,
                           .msg_iovlen = 1,
                           .msg_control = &control,
                           .msg_controllen = sizeof control};
  ssize_t length = recvmsg(connection, &message, MSG_CMSG_CLOEXEC);
  if (length < 0)
    return -errno;
  struct cmsghdr* header = CMSG_FIRSTHDR(&message);
  if (header && header->cmsg_level == SOL_SOCKET && header->cmsg_type == SCM_RIGHTS) {
    size_t found = (header->cmsg_len - CMSG_LEN(0)) / sizeof(int);
    *count = found < CHANDOVER_DESCRIPTOR_COUNT ? found : CHANDOVER_DESCRIPTOR_COUNT;
    memcpy(descriptors, CMSG_DATA(header), *count * sizeof(int));
  }
  return (int)length;
}
