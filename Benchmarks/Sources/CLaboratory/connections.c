// SPDX-License-Identifier: Apache-2.0
//
// TCP workloads: many short connections, and one low-rate stream.

#define _GNU_SOURCE
#include "CLaboratory.h"
#include "load.h"

#include <arpa/inet.h>
#include <errno.h>
#include <poll.h>
#include <unistd.h>

/// The number of concurrent connections.
enum { WIDTH = 32 };

int claboratory_serve_connections(int listener, uint64_t until) {
  if (listen(listener, 1024) < 0)
    return -errno;
  while (load_now() < until) {
    int stream = accept4(listener, NULL, NULL, SOCK_CLOEXEC);
    if (stream < 0)
      continue;
    send(stream, "x", 1, MSG_NOSIGNAL | MSG_MORE);
    close(stream);
  }
  return 0;
}

/// Starts a non-blocking connection that closes with a reset, to avoid TIME_WAIT.
static struct pollfd dial(const struct sockaddr_in* server) {
  int stream = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  setsockopt(stream, SOL_SOCKET, SO_LINGER, &(struct linger){1, 0}, sizeof(struct linger));
  // Errors are reported by `poll`.
  (void)connect(stream, (const struct sockaddr*)server, sizeof *server);
  return (struct pollfd){stream, POLLIN};
}

int64_t claboratory_make_connections(uint32_t address, uint16_t port, uint64_t until) {
  const struct sockaddr_in server = {AF_INET, htons(port), {htonl(address)}};
  struct pollfd all[WIDTH];
  int64_t done = 0;
  for (int index = 0; index < WIDTH; index++)
    all[index] = dial(&server);
  while (load_now() < until)
    for (int index = 0, ready = poll(all, WIDTH, 10); ready > 0 && index < WIDTH; index++) {
      char byte;
      if (!all[index].revents)
        continue;
      done += read(all[index].fd, &byte, 1) == 1;
      close(all[index].fd);
      all[index] = dial(&server);
    }
  for (int index = 0; index < WIDTH; index++)
    close(all[index].fd);
  return done;
}

int64_t claboratory_trickle(int sender, int receiver) {
  uint8_t bytes[20000] = {0};
  if (send(sender, bytes, sizeof bytes, MSG_DONTWAIT | MSG_NOSIGNAL) < 0 && errno != EAGAIN)
    return -errno;
  usleep(2000);
  int64_t total = 0;
  for (ssize_t length; (length = recv(receiver, bytes, sizeof bytes, MSG_DONTWAIT)) > 0;)
    total += length;
  return total;
}
