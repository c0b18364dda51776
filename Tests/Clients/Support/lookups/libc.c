// SPDX-License-Identifier: Apache-2.0
//
// Prints the addresses of a name, the name of an address, or NXDOMAIN, as the C library finds them.

#include <arpa/inet.h>
#include <netdb.h>
#include <stdio.h>

static int print_host(const struct sockaddr* address, socklen_t length, int flags) {
  char text[256];
  int status = getnameinfo(address, length, text, sizeof text, NULL, 0, flags);
  if (status == 0) {
    puts(text);
  }
  return status;
}

static int look_up(const char* text) {
  struct sockaddr_in address = {.sin_family = AF_INET};
  if (inet_pton(AF_INET, text, &address.sin_addr) == 1) {
    return print_host((struct sockaddr*)&address, sizeof address, NI_NAMEREQD);
  }
  // Both families, as programs ask: a wrong answer about IPv6 can spoil that about IPv4.
  struct addrinfo hints = {.ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM};
  struct addrinfo* found;
  int status = getaddrinfo(text, NULL, &hints, &found);
  if (status != 0) {
    return status;
  }
  for (struct addrinfo* one = found; one != NULL && status == 0; one = one->ai_next) {
    status = print_host(one->ai_addr, one->ai_addrlen, NI_NUMERICHOST);
  }
  freeaddrinfo(found);
  return status;
}

int main(int count, char** arguments) {
  if (count != 2) {
    return 64;
  }
  int status = look_up(arguments[1]);
  if (status != 0) {
    puts(status == EAI_NONAME ? "NXDOMAIN" : gai_strerror(status));
  }
  return 0;
}
