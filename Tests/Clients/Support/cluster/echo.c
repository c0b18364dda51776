// SPDX-License-Identifier: Apache-2.0
//
// The program of pods in `kubernetes-services`. At ports 80 and 81 of TCP and UDP, or from $PORT
// on, it tells each client its $NAME and the client's address, and then repeats what it gets. It
// listens at each address in $ADDRESS, which has commas between them.
//
// The port after these is open while it is ready, which the datagrams "ready" and "unready" decide.
// After SIGTERM it serves for $LINGER seconds more, or until the datagram "exit"; with $DRAINS it
// is not ready meanwhile.

#include <arpa/inet.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

typedef union {
  struct sockaddr any;
  struct sockaddr_in ipv4;
  struct sockaddr_in6 ipv6;
} Place;

static int first_port, probed = -1;
static const char* first_address;

static const char* setting(const char* name, const char* usual) { return getenv(name) ?: usual; }

static int open_port(const char* address, int kind, int port) {
  Place place = {.ipv6 = {AF_INET6, htons(port)}};
  if (!inet_pton(AF_INET6, address, &place.ipv6.sin6_addr))
    place.ipv4 = (struct sockaddr_in){AF_INET, htons(port), {inet_addr(address)}};
  int descriptor = socket(place.any.sa_family, kind, 0), yes = 1;
  setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &yes, sizeof yes);
  if (bind(descriptor, &place.any, sizeof place))
    exit(1);
  listen(descriptor, 1024);
  return descriptor;
}

static void spawn(void* (*work)(void*), long descriptor) {
  pthread_t thread;
  if (!pthread_create(&thread, NULL, work, (void*)descriptor))
    pthread_detach(thread);
}

static int greet(char* text, Place client) {
  char address[INET6_ADDRSTRLEN];
  if (client.any.sa_family == AF_INET6)
    inet_ntop(AF_INET6, &client.ipv6.sin6_addr, address, sizeof address);
  else
    inet_ntop(AF_INET, &client.ipv4.sin_addr, address, sizeof address);
  return snprintf(text, 128, "%s %s\n", setting("NAME", "?"), address);
}

static void* serve_stream(void* argument) {
  int descriptor = (long)argument;
  Place client = {};
  socklen_t size = sizeof client;
  char bytes[16384];
  getpeername(descriptor, &client.any, &size);
  ssize_t count = greet(bytes, client);
  while (send(descriptor, bytes, count, MSG_NOSIGNAL) == count &&
         (count = read(descriptor, bytes, sizeof bytes)) > 0) {
  }
  close(descriptor);
  return NULL;
}

static void* accept_streams(void* argument) {
  for (int descriptor; (descriptor = accept((long)argument, NULL, NULL)) >= 0;)
    spawn(serve_stream, descriptor);
  close((long)argument);
  return NULL;
}

static void set_ready(int is_ready) {
  if (is_ready && probed < 0)
    spawn(accept_streams, probed = open_port(first_address, SOCK_STREAM, first_port + 2));
  if (is_ready || probed < 0)
    return;
  shutdown(probed, SHUT_RDWR);
  probed = -1;
}

static void* serve_datagrams(void* argument) {
  for (char asked[16384], answer[sizeof asked + 128];;) {
    Place client;
    socklen_t size = sizeof client;
    struct sockaddr* place = &client.any;
    ssize_t count = recvfrom((long)argument, asked, sizeof asked - 1, 0, place, &size);
    if (count < 0)
      continue;
    asked[count] = 0;
    if (!strcmp(asked, "exit"))
      exit(0);
    if (!strcmp(asked, "ready") || !strcmp(asked, "unready"))
      set_ready(asked[0] == 'r');
    int length = greet(answer, client);
    memcpy(answer + length, asked, count);
    sendto((long)argument, answer, length + count, 0, place, size);
  }
}

int main(void) {
  sigset_t endings;
  sigemptyset(&endings);
  sigaddset(&endings, SIGTERM);
  pthread_sigmask(SIG_BLOCK, &endings, NULL);
  first_port = atoi(setting("PORT", "80"));
  first_address = strtok(strdup(setting("ADDRESS", "0.0.0.0")), ",");
  for (const char* address = first_address; address; address = strtok(NULL, ",")) {
    for (int port = first_port; port < first_port + 2; port++) {
      spawn(accept_streams, open_port(address, SOCK_STREAM, port));
      spawn(serve_datagrams, open_port(address, SOCK_DGRAM, port));
    }
  }
  set_ready(!getenv("UNREADY"));
  int received;
  sigwait(&endings, &received);
  if (getenv("DRAINS"))
    set_ready(0);
  sleep(atoi(setting("LINGER", "0")));
}
