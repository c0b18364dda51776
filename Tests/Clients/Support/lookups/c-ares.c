// SPDX-License-Identifier: Apache-2.0
//
// Prints the addresses of a name, the name of an address, or NXDOMAIN, as c-ares finds them.

#include <ares.h>
#include <arpa/inet.h>
#include <netdb.h>
#include <stdio.h>
#include <sys/select.h>

static const char* failure(int status) {
  return status == ARES_ENOTFOUND ? "NXDOMAIN" : ares_strerror(status);
}

static void print_name(void* context, int status, int timeouts, struct hostent* host) {
  puts(status == ARES_SUCCESS ? host->h_name : failure(status));
}

static void print_addresses(void* context, int status, int timeouts, struct ares_addrinfo* found) {
  if (status != ARES_SUCCESS) {
    puts(failure(status));
    return;
  }
  for (struct ares_addrinfo_node* one = found->nodes; one != NULL; one = one->ai_next) {
    char text[INET6_ADDRSTRLEN] = "no address";
    getnameinfo(one->ai_addr, one->ai_addrlen, text, sizeof text, NULL, 0, NI_NUMERICHOST);
    puts(text);
  }
  ares_freeaddrinfo(found);
}

static void wait_for_answers(ares_channel channel) {
  for (;;) {
    fd_set readers, writers;
    struct timeval time;
    FD_ZERO(&readers);
    FD_ZERO(&writers);
    int count = ares_fds(channel, &readers, &writers);
    if (count == 0) {
      return;
    }
    select(count, &readers, &writers, NULL, ares_timeout(channel, NULL, &time));
    ares_process(channel, &readers, &writers);
  }
}

int main(int count, char** arguments) {
  ares_channel channel;
  if (count != 2 || ares_init(&channel) != ARES_SUCCESS) {
    return 1;
  }
  struct in_addr address;
  if (inet_pton(AF_INET, arguments[1], &address) == 1) {
    ares_gethostbyaddr(channel, &address, sizeof address, AF_INET, print_name, NULL);
  } else {
    struct ares_addrinfo_hints hints = {.ai_family = AF_UNSPEC};
    ares_getaddrinfo(channel, arguments[1], NULL, &hints, print_addresses, NULL);
  }
  wait_for_answers(channel);
  ares_destroy(channel);
  return 0;
}
