// SPDX-License-Identifier: Apache-2.0

#define _GNU_SOURCE
#include "CLaboratory.h"

#include <arpa/inet.h>
#include <errno.h>
#include <linux/ethtool.h>
#include <linux/if_ether.h>
#include <linux/if_packet.h>
#include <linux/sockios.h>
#include <net/if.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <sched.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum {
  /// Bytes per `send` or `recv`.
  CHUNK = 64 * 1024,
  /// The period of the test pattern. It is prime so that lost or duplicated segments are detected.
  PERIOD = 65521,
  CALL_MICROSECONDS = 50 * 1000,
  DATAGRAM_MAX = 2048,
};

static int result_or_error(int result) { return result < 0 ? -errno : result; }

static uint64_t now(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return (uint64_t)time.tv_sec * 1000000000 + (uint64_t)time.tv_nsec;
}

static struct sockaddr_in endpoint(uint32_t address, uint16_t port) {
  return (struct sockaddr_in){
      .sin_family = AF_INET,
      .sin_port = htons(port),
      .sin_addr.s_addr = htonl(address),
  };
}

/// Closes a socket after a failure and returns the negated errno.
static int give_up(int descriptor) {
  int error = errno;
  close(descriptor);
  return -error;
}

static int bound_calls(int descriptor) {
  struct timeval limit = {.tv_usec = CALL_MICROSECONDS};
  if (setsockopt(descriptor, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit) < 0 ||
      setsockopt(descriptor, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof limit) < 0)
    return -errno;
  return 0;
}

int claboratory_set_feature(int interface_index, uint32_t command, uint32_t value) {
  struct ifreq request = {0};
  if (!if_indextoname((unsigned)interface_index, request.ifr_name))
    return -errno;
  struct ethtool_value feature = {.cmd = command, .data = value};
  request.ifr_data = (char*)&feature;
  int descriptor = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (descriptor < 0)
    return -errno;
  if (ioctl(descriptor, SIOCETHTOOL, &request) < 0)
    return give_up(descriptor);
  close(descriptor);
  return 0;
}

int claboratory_go_first(void) {
  struct sched_param parameters = {.sched_priority = 1};
  return result_or_error(sched_setscheduler(0, SCHED_FIFO, &parameters));
}

union stream_end {
  struct sockaddr any;
  struct sockaddr_in ipv4;
  struct sockaddr_in6 ipv6;
};

static union stream_end stream_end(uint32_t address, bool is_ipv6, uint16_t port) {
  if (!is_ipv6)
    return (union stream_end){.ipv4 = endpoint(address, port)};
  union stream_end end = {.ipv6 = {.sin6_family = AF_INET6, .sin6_port = htons(port)}};
  end.ipv6.sin6_addr.s6_addr32[0] = htonl(0xFD000000);
  end.ipv6.sin6_addr.s6_addr32[3] = htonl(address);
  return end;
}

static int open_stream(bool is_ipv6, bool is_cubic) {
  static const char cubic[] = "cubic";
  int descriptor = socket(is_ipv6 ? AF_INET6 : AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  if (descriptor < 0)
    return -errno;
  if (is_cubic && setsockopt(descriptor, IPPROTO_TCP, TCP_CONGESTION, cubic, sizeof cubic) < 0)
    return give_up(descriptor);
  return descriptor;
}

int claboratory_listen(uint32_t address, bool is_ipv6, uint16_t port, bool is_cubic) {
  int descriptor = open_stream(is_ipv6, is_cubic);
  if (descriptor < 0)
    return descriptor;
  int one = 1;
  union stream_end place = stream_end(address, is_ipv6, port);
  if (setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &one, sizeof one) < 0 ||
      bind(descriptor, &place.any, sizeof place) < 0 || listen(descriptor, 1) < 0)
    return give_up(descriptor);
  int bounded = bound_calls(descriptor);
  if (bounded == 0)
    return descriptor;
  close(descriptor);
  return bounded;
}

int claboratory_accept(int listener) {
  int descriptor = accept4(listener, NULL, NULL, SOCK_CLOEXEC);
  if (descriptor < 0)
    return -errno;
  return bound_calls(descriptor) < 0 ? give_up(descriptor) : descriptor;
}

int claboratory_connect(uint32_t address, bool is_ipv6, uint16_t port, bool is_cubic) {
  int descriptor = open_stream(is_ipv6, is_cubic);
  if (descriptor < 0)
    return descriptor;
  // Allow a longer timeout for `connect` than for later calls.
  struct timeval limit = {.tv_sec = 5};
  union stream_end place = stream_end(address, is_ipv6, port);
  if (setsockopt(descriptor, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof limit) < 0 ||
      connect(descriptor, &place.any, sizeof place) < 0 || bound_calls(descriptor) < 0)
    return give_up(descriptor);
  return descriptor;
}

/// One period of the test pattern plus one chunk, so that every chunk is contiguous.
static uint8_t pattern[PERIOD + CHUNK];
static pthread_once_t pattern_is_there = PTHREAD_ONCE_INIT;

static void make_pattern(void) {
  uint32_t state = 1;
  for (int index = 0; index < PERIOD; index++) {
    state = state * 1664525 + 1013904223;
    pattern[index] = (uint8_t)(state >> 24);
  }
  for (int index = PERIOD; index < PERIOD + CHUNK; index++)
    pattern[index] = pattern[index - PERIOD];
}

static const uint8_t* stream_at(uint64_t offset) {
  pthread_once(&pattern_is_there, make_pattern);
  return pattern + offset % PERIOD;
}

int64_t claboratory_send(int descriptor, uint64_t offset, uint64_t until) {
  int64_t sent = 0;
  while (now() < until) {
    ssize_t taken = send(descriptor, stream_at(offset + (uint64_t)sent), CHUNK, MSG_NOSIGNAL);
    if (taken > 0)
      sent += taken;
    else if (taken < 0 && errno != EAGAIN && errno != EINTR)
      return -errno;
  }
  return sent;
}

int64_t claboratory_send_paced(int descriptor, uint64_t count, uint64_t interval) {
  enum { PIECE = 16 * 1024 };
  const uint64_t start = now();
  uint64_t sent = 0;
  while (sent < count * PIECE) {
    const uint64_t due = start + sent / PIECE * interval, time = now();
    if (time < due)
      usleep((due - time) / 1000);
    else if (time - due > 1000000000)
      return -ETIMEDOUT;
    ssize_t taken = send(descriptor, stream_at(sent), PIECE - sent % PIECE, MSG_NOSIGNAL);
    if (taken > 0)
      sent += taken;
    else if (taken < 0 && errno != EAGAIN && errno != EINTR)
      return -errno;
  }
  return sent;
}

int64_t claboratory_process_time(int process) {
  clockid_t clock;
  struct timespec time;
  if (clock_getcpuclockid(process, &clock) != 0 || clock_gettime(clock, &time) != 0)
    return -ESRCH;
  return time.tv_sec * 1000000000 + time.tv_nsec;
}

int64_t claboratory_receive(int descriptor, uint64_t offset, uint64_t until) {
  uint8_t chunk[CHUNK];
  int64_t received = 0;
  while (now() < until) {
    ssize_t length = recv(descriptor, chunk, sizeof chunk, 0);
    if (length == 0)
      return received > 0 ? received : -ENODATA;
    if (length < 0 && errno != EAGAIN && errno != EINTR)
      return -errno;
    if (length < 0)
      continue;
    if (memcmp(chunk, stream_at(offset + (uint64_t)received), (size_t)length) != 0)
      return -EBADMSG;
    received += length;
  }
  return received;
}

int claboratory_open_group(void) { return result_or_error(epoll_create1(EPOLL_CLOEXEC)); }

int claboratory_add_to_group(int group, int descriptor, bool is_sender) {
  struct linger reset = {.l_onoff = 1};
  if (setsockopt(descriptor, SOL_SOCKET, SO_LINGER, &reset, sizeof reset) < 0)
    return -errno;
  struct epoll_event event = {.events = is_sender ? EPOLLOUT : EPOLLIN, .data.fd = descriptor};
  return result_or_error(epoll_ctl(group, EPOLL_CTL_ADD, descriptor, &event));
}

int64_t claboratory_serve_group(int group) {
  struct epoll_event event;
  int count = epoll_wait(group, &event, 1, 10);
  if (count <= 0)
    return count == 0 || errno == EINTR ? 0 : -errno;
  uint8_t chunk[CHUNK];
  ssize_t length = event.events & EPOLLOUT
                       ? send(event.data.fd, stream_at(0), CHUNK, MSG_DONTWAIT | MSG_NOSIGNAL)
                       : recv(event.data.fd, chunk, sizeof chunk, MSG_DONTWAIT);
  if (length < 0)
    return errno == EAGAIN ? 0 : -errno;
  return length;
}

int claboratory_redis_get(int descriptor) {
  static const char request[] = "*2\r\n$3\r\nGET\r\n$3\r\nkey\r\n", nil[] = "$-1\r\n";
  char answer[sizeof nil];
  uint64_t started = now();
  if (send(descriptor, request, strlen(request), MSG_NOSIGNAL) < 0)
    return -errno;
  while (now() < started + 5000000000) {
    ssize_t length = recv(descriptor, answer, sizeof answer, 0);
    if (length == (ssize_t)strlen(nil) && memcmp(answer, nil, strlen(nil)) == 0)
      return 0;
    if (length >= 0)
      return -EBADMSG;
    if (errno != EAGAIN && errno != EINTR)
      return -errno;
  }
  return -ETIMEDOUT;
}

int claboratory_finish(int descriptor) { return result_or_error(shutdown(descriptor, SHUT_WR)); }

int64_t claboratory_retransmissions(int descriptor) {
  struct tcp_info information = {0};
  socklen_t length = sizeof information;
  if (getsockopt(descriptor, IPPROTO_TCP, TCP_INFO, &information, &length) < 0)
    return -errno;
  return information.tcpi_total_retrans;
}

int claboratory_open_datagrams(uint32_t local, uint32_t remote, uint16_t port) {
  int descriptor = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (descriptor < 0)
    return -errno;
  struct sockaddr_in here = endpoint(local, port);
  struct sockaddr_in there = endpoint(remote, port);
  if (bind(descriptor, (struct sockaddr*)&here, sizeof here) < 0 ||
      connect(descriptor, (struct sockaddr*)&there, sizeof there) < 0 ||
      bound_calls(descriptor) < 0)
    return give_up(descriptor);
  return descriptor;
}

int64_t claboratory_ping(int descriptor, uint64_t number, uint32_t length) {
  uint8_t question[DATAGRAM_MAX] = {0};
  uint8_t answer[DATAGRAM_MAX];
  if (length < sizeof number || length > sizeof question)
    return -EINVAL;
  memcpy(question, &number, sizeof number);
  uint64_t started = now();
  if (send(descriptor, question, length, MSG_NOSIGNAL) < 0)
    return -errno;
  while (now() < started + 500000000) {
    ssize_t got = recv(descriptor, answer, sizeof answer, 0);
    if (got < 0 && errno != EAGAIN && errno != EINTR)
      return -errno;
    // Ignore late replies to earlier requests.
    if (got == (ssize_t)length && memcmp(question, answer, length) == 0)
      return (int64_t)(now() - started);
  }
  return -ETIMEDOUT;
}

int64_t claboratory_echo(int descriptor, uint64_t until) {
  uint8_t datagram[DATAGRAM_MAX];
  int64_t count = 0;
  while (now() < until) {
    ssize_t length = recv(descriptor, datagram, sizeof datagram, 0);
    if (length < 0 && errno != EAGAIN && errno != EINTR && errno != ECONNREFUSED)
      return -errno;
    if (length > 0 && send(descriptor, datagram, (size_t)length, MSG_NOSIGNAL) == length)
      count++;
  }
  return count;
}

int64_t claboratory_longest_packet(int interface_index, bool is_outgoing, uint64_t until) {
  // Protocol 0 receives nothing until the socket is bound to the interface.
  int descriptor = socket(AF_PACKET, SOCK_RAW | SOCK_CLOEXEC, 0);
  if (descriptor < 0)
    return -errno;
  struct sockaddr_ll place = {
      .sll_family = AF_PACKET,
      .sll_protocol = htons(ETH_P_ALL),
      .sll_ifindex = interface_index,
  };
  if (bind(descriptor, (struct sockaddr*)&place, sizeof place) < 0 || bound_calls(descriptor) < 0)
    return give_up(descriptor);
  int64_t longest = 0;
  while (now() < until) {
    // Enough to include the IPv4 protocol field.
    uint8_t head[ETH_HLEN + 10];
    socklen_t place_length = sizeof place;
    ssize_t length =
        recvfrom(descriptor, head, sizeof head, MSG_TRUNC, (struct sockaddr*)&place, &place_length);
    if (length < 0 && errno != EAGAIN && errno != EINTR)
      return give_up(descriptor);
    if (length < (ssize_t)sizeof head || (place.sll_pkttype == PACKET_OUTGOING) != is_outgoing)
      continue;
    // Skip TCP: GRO coalesces mesh sessions whether or not it coalesces tunnel traffic.
    if (place.sll_protocol == htons(ETH_P_IP) && head[sizeof head - 1] != IPPROTO_TCP &&
        length > longest)
      longest = length;
  }
  close(descriptor);
  return longest;
}
