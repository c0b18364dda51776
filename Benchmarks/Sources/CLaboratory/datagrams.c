// SPDX-License-Identifier: Apache-2.0

#include <errno.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

#include "CLaboratory.h"

enum { PORT = 5004, LENGTH = 200, BURST = 32 };

static struct sockaddr_in socket_address(uint32_t address) {
  return (struct sockaddr_in){
      .sin_family = AF_INET, .sin_port = htons(PORT), .sin_addr.s_addr = htonl(address)};
}

static int fail(int descriptor) {
  const int number = errno;
  close(descriptor);
  return -number;
}

int claboratory_send_datagrams(uint32_t address, uint32_t count, uint64_t interval) {
  static const char payload[LENGTH];
  const struct sockaddr_in to = socket_address(address);
  const int descriptor = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (descriptor < 0)
    return -errno;
  for (uint32_t sent = 1; sent <= count; sent++) {
    if (sendto(descriptor, payload, LENGTH, 0, (const struct sockaddr*)&to, sizeof to) < 0)
      return fail(descriptor);
    if (sent % BURST == 0)
      usleep(interval / 1000);
  }
  close(descriptor);
  return 0;
}

int claboratory_join(uint32_t group) {
  const struct sockaddr_in any = socket_address(INADDR_ANY);
  const struct ip_mreq request = {.imr_multiaddr.s_addr = htonl(group)};
  const struct timeval timeout = {.tv_sec = 1};
  const int room = 16 << 20;
  const int descriptor = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (descriptor < 0)
    return -errno;
  if (bind(descriptor, (const struct sockaddr*)&any, sizeof any) < 0 ||
      setsockopt(descriptor, SOL_SOCKET, SO_RCVBUFFORCE, &room, sizeof room) < 0 ||
      setsockopt(descriptor, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout) < 0 ||
      setsockopt(descriptor, IPPROTO_IP, IP_ADD_MEMBERSHIP, &request, sizeof request) < 0)
    return fail(descriptor);
  return descriptor;
}

uint32_t claboratory_count_datagrams(int descriptor, uint32_t count) {
  char payload[LENGTH];
  uint32_t received = 0;
  while (received < count && recv(descriptor, payload, LENGTH, 0) >= 0)
    received++;
  return received;
}
