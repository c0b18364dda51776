// SPDX-License-Identifier: Apache-2.0
//
// Short connections for Benchmarks/connections; Python would cost more than what is measured.
//
//     connect            accepts at port 8080, and sends each client one byte
//     connect ADDRESS    keeps 32 under way to its port 80 for a second; prints how many got theirs
#include <arpa/inet.h>
#include <poll.h>
#include <stdio.h>
#include <sys/timerfd.h>
#include <unistd.h>

enum { WIDTH = 32 };

static int serve(void) {
  struct sockaddr_in own = {AF_INET, htons(8080)};
  int listener = socket(AF_INET, SOCK_STREAM, 0);
  if (bind(listener, (void*)&own, sizeof own) || listen(listener, 1024))
    return 1;
  for (;;) {
    int stream = accept(listener, NULL, NULL);
    send(stream, "x", 1, MSG_NOSIGNAL | MSG_MORE);
    close(stream);
  }
}

/// It ends with a reset, so that no port waits a minute to be used again.
static struct pollfd dial(const char* address) {
  struct sockaddr_in far = {AF_INET, htons(80), {inet_addr(address)}};
  int stream = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
  setsockopt(stream, SOL_SOCKET, SO_LINGER, &(struct linger){1, 0}, sizeof(struct linger));
  connect(stream, (void*)&far, sizeof far);
  return (struct pollfd){stream, POLLIN};
}

int main(int count, char** words) {
  if (count < 2)
    return serve();
  struct pollfd all[WIDTH + 1] = {[WIDTH] = {timerfd_create(CLOCK_MONOTONIC, 0), POLLIN}};
  timerfd_settime(all[WIDTH].fd, 0, &(struct itimerspec){.it_value = {1}}, NULL);
  for (int index = 0; index < WIDTH; index++)
    all[index] = dial(words[1]);
  int done = 0;
  while (poll(all, WIDTH + 1, -1) > 0 && !all[WIDTH].revents)
    for (int index = 0; index < WIDTH; index++) {
      char byte;
      if (!all[index].revents)
        continue;
      done += read(all[index].fd, &byte, 1) == 1;
      close(all[index].fd);
      all[index] = dial(words[1]);
    }
  printf("%d\n", done);
}
