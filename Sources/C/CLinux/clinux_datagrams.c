// SPDX-License-Identifier: Apache-2.0
#define _GNU_SOURCE
#include "clinux_datagrams.h"

#include <arpa/inet.h>
#include <endian.h>
#include <errno.h>
#include <linux/errqueue.h>
#include <linux/filter.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <netinet/udp.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

// Missing from older C libraries.
#ifndef UDP_SEGMENT
#define UDP_SEGMENT 103
#endif
#ifndef UDP_GRO
#define UDP_GRO 104
#endif
#ifndef SO_MEMINFO
#define SO_MEMINFO 55
#endif

enum {
  // A dual-stack socket reports both kinds of pktinfo for an IPv4 packet.
  PLACES_CONTROL = CMSG_SPACE(sizeof(struct in_pktinfo)) + CMSG_SPACE(sizeof(struct in6_pktinfo)),
  RECEIVED_CONTROL = PLACES_CONTROL + 2 * CMSG_SPACE(sizeof(int)),
  SENT_CONTROL = CMSG_SPACE(sizeof(struct in6_pktinfo)) + CMSG_SPACE(sizeof(uint16_t)) +
                 2 * CMSG_SPACE(sizeof(int)),
  ERROR_CONTROL = PLACES_CONTROL + CMSG_SPACE(sizeof(int)) +
                  CMSG_SPACE(sizeof(struct sock_extended_err) + sizeof(struct sockaddr_in6)),
};

union place {
  struct sockaddr any;
  struct sockaddr_in ipv4;
  struct sockaddr_in6 ipv6;
};

static bool is_ipv4(struct clinux_address address) {
  return !address.high && address.low >> 32 == 0xffff;
}

static bool is_any(struct clinux_address address) {
  return !address.high && (!address.low || address.low == 0xffffull << 32);
}

static struct clinux_address from_ipv4(struct in_addr address) {
  return (struct clinux_address){0, 0xffffull << 32 | ntohl(address.s_addr)};
}

static struct clinux_address from_ipv6(struct in6_addr address) {
  uint64_t halves[2];
  memcpy(halves, &address, sizeof halves);
  return (struct clinux_address){be64toh(halves[0]), be64toh(halves[1])};
}

static struct in6_addr to_ipv6(struct clinux_address address) {
  uint64_t halves[2] = {htobe64(address.high), htobe64(address.low)};
  struct in6_addr result;
  memcpy(&result, halves, sizeof result);
  return result;
}

/// Writes a sockaddr of the address's own family, which dual-stack sockets accept. Returns its
/// length.
static socklen_t write_place(union place* place, struct clinux_address address, uint16_t port) {
  if (is_ipv4(address)) {
    place->ipv4 = (struct sockaddr_in){AF_INET, htons(port), {htonl((uint32_t)address.low)}};
    return sizeof place->ipv4;
  }
  place->ipv6 = (struct sockaddr_in6){AF_INET6, htons(port), 0, to_ipv6(address)};
  return sizeof place->ipv6;
}

static int set(int descriptor, int level, int option, int value) {
  return setsockopt(descriptor, level, option, &value, sizeof value) ? -errno : 0;
}

/// Forces a socket buffer size, falling back to the system limit if unprivileged.
static void set_buffer(int descriptor, int forced, int option, int length) {
  if (set(descriptor, SOL_SOCKET, forced, length))
    set(descriptor, SOL_SOCKET, option, length);
}

/// Attaches a classic BPF program that returns 0.
static int attach_zero(int descriptor, int option) {
  struct sock_filter code = BPF_STMT(BPF_RET | BPF_K, 0);
  struct sock_fprog filter = {1, &code};
  return setsockopt(descriptor, SOL_SOCKET, option, &filter, sizeof filter) ? -errno : 0;
}

static int prepare_ipv6(int descriptor) {
  int error = set(descriptor, IPPROTO_IPV6, IPV6_V6ONLY, 0);
  if (!error)
    error = set(descriptor, IPPROTO_IPV6, IPV6_RECVPKTINFO, 1);
  if (!error)
    error = set(descriptor, IPPROTO_IPV6, IPV6_RECVTCLASS, 1);
  if (!error)
    error = set(descriptor, IPPROTO_IPV6, IPV6_RECVERR, 1);
  // Accept zero UDP checksums (RFC 6936), as the workers and tc programs do.
  return error ?: set(descriptor, IPPROTO_UDP, UDP_NO_CHECK6_RX, 1);
}

static int prepare(int descriptor, struct clinux_address address,
                   const struct clinux_datagram_options* options) {
  int error = is_ipv4(address) ? 0 : prepare_ipv6(descriptor);
  if (!error && options->is_shared)
    error = set(descriptor, SOL_SOCKET, SO_REUSEPORT, 1);
  if (!error && options->is_deaf)
    error = attach_zero(descriptor, SO_ATTACH_FILTER);
  if (!error)
    error = set(descriptor, IPPROTO_IP, IP_PKTINFO, 1);
  if (!error)
    error = set(descriptor, IPPROTO_IP, IP_RECVTOS, 1);
  // At boot, the address may not be configured yet.
  if (!error && !is_any(address))
    error = set(descriptor, IPPROTO_IP, IP_FREEBIND, 1);
  if (!error)
    error = set(descriptor, IPPROTO_IP, IP_RECVERR, 1);
  if (!error)
    error = clinux_set_fragmentation(descriptor, false);
  if (error)
    return error;
  if (options->is_joined)
    set(descriptor, IPPROTO_UDP, UDP_GRO, 1);
  set_buffer(descriptor, SO_RCVBUFFORCE, SO_RCVBUF, (int)options->buffer_length);
  set_buffer(descriptor, SO_SNDBUFFORCE, SO_SNDBUF, (int)options->buffer_length);
  union place local;
  socklen_t length = write_place(&local, address, options->port);
  return bind(descriptor, &local.any, length) ? -errno : 0;
}

static int open_at(struct clinux_address address, const struct clinux_datagram_options* options) {
  int descriptor =
      socket(is_ipv4(address) ? AF_INET : AF_INET6, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  if (descriptor < 0)
    return -errno;
  int error = prepare(descriptor, address, options);
  if (error) {
    close(descriptor);
    return error;
  }
  return descriptor;
}

int clinux_open_datagrams(const struct clinux_datagram_options* options) {
  if (options->address.high || options->address.low)
    return open_at(options->address, options);
  int descriptor = open_at(options->address, options);
  return descriptor >= 0 ? descriptor : open_at(from_ipv4((struct in_addr){INADDR_ANY}), options);
}

int clinux_receive_on_first(int descriptor) {
  return attach_zero(descriptor, SO_ATTACH_REUSEPORT_CBPF);
}

bool clinux_cuts_datagrams(int descriptor) {
  return set(descriptor, IPPROTO_UDP, UDP_SEGMENT, 0) == 0;
}

int clinux_set_fragmentation(int descriptor, bool may_fragment) {
  int value = may_fragment ? IP_PMTUDISC_DONT : IP_PMTUDISC_PROBE;
  // These options fail on an IPv4-only socket.
  int discovery = may_fragment ? IPV6_PMTUDISC_WANT : IPV6_PMTUDISC_PROBE;
  if (!set(descriptor, IPPROTO_IPV6, IPV6_MTU_DISCOVER, discovery))
    set(descriptor, IPPROTO_IPV6, IPV6_DONTFRAG, !may_fragment);
  return set(descriptor, IPPROTO_IP, IP_MTU_DISCOVER, value);
}

int clinux_take_errors(int descriptor) {
  int reported = 0;
  for (int taken = 0; taken < CLINUX_ERRORS_MAX; taken++) {
    _Alignas(struct cmsghdr) char control[ERROR_CONTROL];
    struct msghdr header = {.msg_control = control, .msg_controllen = sizeof control};
    if (recvmsg(descriptor, &header, MSG_ERRQUEUE | MSG_DONTWAIT) < 0)
      break;
    for (struct cmsghdr* entry = CMSG_FIRSTHDR(&header); entry;
         entry = CMSG_NXTHDR(&header, entry)) {
      if (!(entry->cmsg_level == IPPROTO_IP && entry->cmsg_type == IP_RECVERR) &&
          !(entry->cmsg_level == IPPROTO_IPV6 && entry->cmsg_type == IPV6_RECVERR))
        continue;
      struct sock_extended_err error;
      memcpy(&error, CMSG_DATA(entry), sizeof error);
      reported += error.ee_origin == SO_EE_ORIGIN_ICMP || error.ee_origin == SO_EE_ORIGIN_ICMP6;
    }
  }
  return reported;
}

static void read_control(struct msghdr* header, struct clinux_received_datagrams* received) {
  for (struct cmsghdr* entry = CMSG_FIRSTHDR(header); entry; entry = CMSG_NXTHDR(header, entry)) {
    if (entry->cmsg_level == IPPROTO_IP && entry->cmsg_type == IP_PKTINFO) {
      struct in_pktinfo info;
      memcpy(&info, CMSG_DATA(entry), sizeof info);
      received->local = from_ipv4(info.ipi_addr);
    } else if (entry->cmsg_level == IPPROTO_IPV6 && entry->cmsg_type == IPV6_PKTINFO) {
      struct in6_pktinfo info;
      memcpy(&info, CMSG_DATA(entry), sizeof info);
      received->local = from_ipv6(info.ipi6_addr);
      // Stop an IPv6 packet with an IPv4-mapped source from being treated as IPv4.
      if (is_ipv4(received->source) && !is_ipv4(received->local))
        received->source = (struct clinux_address){0, 0};
    } else if (entry->cmsg_level == IPPROTO_IPV6 && entry->cmsg_type == IPV6_TCLASS) {
      int value;
      memcpy(&value, CMSG_DATA(entry), sizeof value);
      received->traffic_class = (uint8_t)value;
    } else if (entry->cmsg_level == IPPROTO_IP && entry->cmsg_type == IP_TOS) {
      received->traffic_class = *CMSG_DATA(entry);
    } else if (entry->cmsg_level == IPPROTO_UDP && entry->cmsg_type == UDP_GRO) {
      int length;
      memcpy(&length, CMSG_DATA(entry), sizeof length);
      received->segment_length = (uint16_t)length;
    }
  }
}

int clinux_receive_datagrams(int descriptor, void* buffers, size_t stride,
                             struct clinux_received_datagrams* received, unsigned count) {
  if (count > CLINUX_RECEIVED_MAX)
    count = CLINUX_RECEIVED_MAX;
  struct mmsghdr messages[CLINUX_RECEIVED_MAX];
  struct iovec vectors[CLINUX_RECEIVED_MAX];
  union place sources[CLINUX_RECEIVED_MAX];
  _Alignas(struct cmsghdr) char control[CLINUX_RECEIVED_MAX][RECEIVED_CONTROL];
  for (unsigned index = 0; index < count; index++) {
    vectors[index].iov_base = (char*)buffers + index * stride;
    vectors[index].iov_len = stride;
    messages[index].msg_hdr = (struct msghdr){
        .msg_name = &sources[index],
        .msg_namelen = sizeof sources[index],
        .msg_iov = &vectors[index],
        .msg_iovlen = 1,
        .msg_control = control[index],
        .msg_controllen = sizeof control[index],
    };
  }
  int got = recvmmsg(descriptor, messages, count, MSG_DONTWAIT, NULL);
  if (got < 0 && errno != EAGAIN && clinux_take_errors(descriptor) > 0)
    got = recvmmsg(descriptor, messages, count, MSG_DONTWAIT, NULL);
  if (got < 0)
    return -errno;
  for (int index = 0; index < got; index++) {
    received[index] = (struct clinux_received_datagrams){
        .source = sources[index].any.sa_family == AF_INET
                      ? from_ipv4(sources[index].ipv4.sin_addr)
                      : from_ipv6(sources[index].ipv6.sin6_addr),
        // The port has the same offset in both families.
        .source_port = ntohs(sources[index].ipv4.sin_port),
        .length = messages[index].msg_len,
        .is_cut = messages[index].msg_hdr.msg_flags & MSG_TRUNC,
    };
    read_control(&messages[index].msg_hdr, &received[index]);
  }
  return got;
}

/// Writes a control message for a field of the IP header; returns its length.
static size_t write_field(char* control, bool is_ipv6, int type, int value) {
  struct cmsghdr* entry = (struct cmsghdr*)control;
  entry->cmsg_level = is_ipv6 ? IPPROTO_IPV6 : IPPROTO_IP;
  entry->cmsg_type = type;
  entry->cmsg_len = CMSG_LEN(sizeof value);
  memcpy(CMSG_DATA(entry), &value, sizeof value);
  return CMSG_SPACE(sizeof value);
}

/// Writes the control messages of a message to be sent; returns how long they are.
static size_t write_control(const struct clinux_sent_datagrams* message, char* control) {
  size_t length = 0;
  bool is_ipv6 = !is_ipv4(message->destination);
  if (is_ipv6 && !is_any(message->source)) {
    struct cmsghdr* entry = (struct cmsghdr*)control;
    struct in6_pktinfo info = {.ipi6_addr = to_ipv6(message->source)};
    entry->cmsg_level = IPPROTO_IPV6;
    entry->cmsg_type = IPV6_PKTINFO;
    entry->cmsg_len = CMSG_LEN(sizeof info);
    memcpy(CMSG_DATA(entry), &info, sizeof info);
    length += CMSG_SPACE(sizeof info);
  } else if (!is_any(message->source)) {
    struct cmsghdr* entry = (struct cmsghdr*)control;
    struct in_pktinfo info = {.ipi_spec_dst.s_addr = htonl((uint32_t)message->source.low)};
    entry->cmsg_level = IPPROTO_IP;
    entry->cmsg_type = IP_PKTINFO;
    entry->cmsg_len = CMSG_LEN(sizeof info);
    memcpy(CMSG_DATA(entry), &info, sizeof info);
    length += CMSG_SPACE(sizeof info);
  }
  if (message->segment_length) {
    struct cmsghdr* entry = (struct cmsghdr*)(control + length);
    entry->cmsg_level = IPPROTO_UDP;
    entry->cmsg_type = UDP_SEGMENT;
    entry->cmsg_len = CMSG_LEN(sizeof message->segment_length);
    memcpy(CMSG_DATA(entry), &message->segment_length, sizeof message->segment_length);
    length += CMSG_SPACE(sizeof message->segment_length);
  }
  if (message->traffic_class)
    length += write_field(control + length, is_ipv6, is_ipv6 ? IPV6_TCLASS : IP_TOS,
                          message->traffic_class);
  if (message->time_to_live)
    length += write_field(control + length, is_ipv6, is_ipv6 ? IPV6_HOPLIMIT : IP_TTL,
                          message->time_to_live);
  return length;
}

int clinux_send_datagrams(int descriptor, const struct clinux_sent_datagrams* messages,
                          unsigned count, const struct iovec* pieces) {
  if (count > CLINUX_SENT_MAX)
    count = CLINUX_SENT_MAX;
  struct mmsghdr headers[CLINUX_SENT_MAX];
  union place destinations[CLINUX_SENT_MAX];
  _Alignas(struct cmsghdr) char control[CLINUX_SENT_MAX][SENT_CONTROL];
  for (unsigned index = 0; index < count; index++) {
    const struct clinux_sent_datagrams* message = &messages[index];
    size_t control_length = write_control(message, control[index]);

    headers[index].msg_hdr = (struct msghdr){
        .msg_name = &destinations[index],
        .msg_namelen =
            write_place(&destinations[index], message->destination, message->destination_port),
        .msg_iov = (struct iovec*)&pieces[message->first_piece],
        .msg_iovlen = message->piece_count,
        .msg_control = control_length ? control[index] : NULL,
        .msg_controllen = control_length,
    };
  }
  int sent = sendmmsg(descriptor, headers, count, MSG_DONTWAIT | MSG_NOSIGNAL);
  return sent < 0 ? -errno : sent;
}

int clinux_dropped_datagrams(int descriptor, uint32_t* count) {
  uint32_t values[SK_MEMINFO_VARS] = {0};
  socklen_t length = sizeof values;
  if (getsockopt(descriptor, SOL_SOCKET, SO_MEMINFO, values, &length))
    return -errno;
  *count = values[SK_MEMINFO_DROPS];
  return 0;
}
