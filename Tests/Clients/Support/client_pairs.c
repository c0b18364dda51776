// SPDX-License-Identifier: Apache-2.0
//
// Pairs of memif clients or vhost-user guests with one queue each, which send numbered datagrams to
// each other.
//
//     client_pairs order|rate SECONDS (SOCKET MAC ADDRESS)...
//     client_pairs lone SOCKET MAC ADDRESS PARTNER_MAC PARTNER_ADDRESS
//
// `order` prints "sending", and keeps 32 datagrams of each client on their way until SIGTERM. It
// then prints how many were lost, or arrived twice or out of order. `rate` keeps the rings full,
// and prints the datagrams that have arrived per second, during the second half of the time.
// `lone` is one client, which sends a datagram to port 9 for each byte of its input, and then
// echoes that byte.

#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <errno.h>
#include <netinet/ether.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

enum { slot_count_max = 1 << 14, buffer_length = 1280, header_length = 64, long_length = 1200 };
enum { window = 32, number_offset = 48, client_count_max = 16, virtio_header_length = 12 };

/// The memory of one direction. Both protocols use the descriptors in turn, each with its buffer.
struct area {
  _Alignas(4096) union {
    struct {
      uint32_t cookie;
      _Atomic uint16_t flags, head;
      _Alignas(64) _Atomic uint16_t tail;
      _Alignas(64) struct memif_descriptor {
        uint16_t flags, region;
        uint32_t length, offset, metadata;
      } slots[slot_count_max];
    } memif;
    struct {
      struct virtio_descriptor {
        uint64_t address;
        uint32_t length;
        uint16_t flags, next;
      } slots[slot_count_max];
      _Atomic uint16_t available[2 + slot_count_max];
      _Alignas(64) _Atomic uint16_t used[2 + 4 * slot_count_max];
    } virtio;
  };
  _Alignas(64) uint8_t buffers[slot_count_max][buffer_length];
};

/// The client offers buffers up to `head`, and the switch has used them up to `tail`.
struct ring {
  struct area* area;
  _Atomic uint16_t *head, *tail;
  /// Its lowest bit is set while the switch wants no signal.
  _Atomic uint16_t* flags;
};

static struct client {
  struct ring out, in;
  bool is_guest;
  int event;
  uint16_t taken;
  uint8_t frame[header_length];
  uint16_t frame_length;
  /// The next number to send, and the next that the partner expects.
  uint64_t sent, expected;
} clients[client_count_max];

static int ring_order, slot_count;
static uint64_t arrived, misplaced;
static volatile sig_atomic_t is_stopping;

static void stop(int number) { is_stopping = true; }

static double now(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec + time.tv_nsec / 1e9;
}

/// Sends a message with a descriptor, unless that is -1.
static void transmit(int connection, void* bytes, size_t length, int descriptor) {
  _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(int))] = {0};
  struct msghdr message = {.msg_iov = &(struct iovec){bytes, length}, .msg_iovlen = 1};
  if (descriptor >= 0) {
    message.msg_control = control;
    message.msg_controllen = sizeof control;
    *CMSG_FIRSTHDR(&message) = (struct cmsghdr){CMSG_LEN(sizeof(int)), SOL_SOCKET, SCM_RIGHTS};
    memcpy(CMSG_DATA(CMSG_FIRSTHDR(&message)), &descriptor, sizeof descriptor);
  }
  if (sendmsg(connection, &message, 0) < 0)
    err(1, "sending the handshake");
}

static void await_answer(int connection, uint8_t* bytes, size_t length) {
  if (recv(connection, bytes, length, MSG_WAITALL) <= 0)
    err(1, "receiving the handshake");
}

static void tell_memif(int connection, const void* start, size_t length, int descriptor) {
  uint8_t bytes[128] = {0};
  memcpy(bytes, start, length);
  transmit(connection, bytes, sizeof bytes, descriptor);
  await_answer(connection, bytes, sizeof bytes);
  if (bytes[0] == 8)
    errx(1, "refused: %s", bytes + 6);
}

static void start_memif(struct client* client, int connection, int memory, struct area* areas) {
  await_answer(connection, (uint8_t[128]){0}, 128);
  tell_memif(connection, (uint16_t[]){3, 0x200}, 4, -1);
  tell_memif(connection, (uint32_t[]){4, 2 * sizeof *areas}, 8, memory);
  for (int is_out = 0; is_out < 2; is_out++) {
    struct area* area = &areas[is_out];
    const uint32_t offset = is_out * sizeof *area;
    *(is_out ? &client->out : &client->in) =
        (struct ring){area, &area->memif.head, &area->memif.tail, &area->memif.flags};
    area->memif.cookie = 0x3E31F20;
    area->memif.flags = 1;
    for (int slot = 0; slot < slot_count; slot++)
      area->memif.slots[slot] =
          (struct memif_descriptor){.length = is_out ? client->frame_length : buffer_length,
                                    .offset = area->buffers[slot] - (uint8_t*)areas};
    tell_memif(connection, (uint16_t[]){5, is_out, 0, 0, offset, offset >> 16, ring_order}, 14,
               is_out ? client->event : eventfd(0, EFD_NONBLOCK));
  }
  tell_memif(connection, (uint16_t[]){6}, 2, -1);
}

/// `request` is a number of QEMU's "Vhost-user Protocol".
static void tell_vhost(int connection, uint32_t request, const uint64_t* words, size_t count,
                       int descriptor) {
  uint32_t message[3 + 2 * 5] = {request, 1, 8 * count};
  memcpy(message + 3, words, 8 * count);
  transmit(connection, message, 12 + 8 * count, descriptor);
}

static void start_guest(struct client* client, int connection, int memory, struct area* areas) {
  const uint64_t version_1 = 1UL << 32, base = (uintptr_t)areas;
  tell_vhost(connection, 3, &base, 0, -1);
  tell_vhost(connection, 1, &base, 0, -1);
  await_answer(connection, (uint8_t[20]){0}, 20);
  tell_vhost(connection, 2, &version_1, 1, -1);
  tell_vhost(connection, 5, (uint64_t[]){1, 0, 2 * sizeof *areas, base, 0}, 5, memory);
  for (uint64_t is_out = 0; is_out < 2; is_out++) {
    struct area* area = &areas[is_out];
    _Atomic uint16_t *available = area->virtio.available, *used = area->virtio.used;
    *(is_out ? &client->out : &client->in) = (struct ring){area, available + 1, used + 1, used};
    available[0] = 1;
    for (int slot = 0; slot < slot_count; slot++) {
      available[2 + slot] = slot;
      area->virtio.slots[slot] = (struct virtio_descriptor){
          area->buffers[slot] - (uint8_t*)areas,
          is_out ? virtio_header_length + client->frame_length : buffer_length, is_out ? 0 : 2};
    }
    tell_vhost(connection, 8, &(uint64_t){is_out | (uint64_t)slot_count << 32}, 1, -1);
    tell_vhost(connection, 10, &is_out, 1, -1);
    tell_vhost(connection, 9,
               (uint64_t[]){is_out, (uintptr_t)area, (uintptr_t)used, (uintptr_t)available, 0}, 5,
               -1);
    tell_vhost(connection, 13, &is_out, 1, eventfd(0, EFD_NONBLOCK));
    tell_vhost(connection, 12, &is_out, 1, is_out ? client->event : eventfd(0, EFD_NONBLOCK));
  }
}

/// The type of the socket tells the protocol.
static void connect_client(struct client* client, const char* path) {
  const size_t length = 2 * sizeof(struct area);
  struct sockaddr_un name = {AF_UNIX};
  snprintf(name.sun_path, sizeof name.sun_path, "%s", path);
  int memory = memfd_create("rings", 0), connection = socket(AF_UNIX, SOCK_SEQPACKET, 0);
  int result = connect(connection, (void*)&name, sizeof name);
  client->is_guest = result != 0 && errno == EPROTOTYPE;
  if (client->is_guest) {
    connection = socket(AF_UNIX, SOCK_STREAM, 0);
    result = connect(connection, (void*)&name, sizeof name);
  }
  if (result != 0 || ftruncate(memory, length) != 0)
    err(1, "%s", path);
  setsockopt(connection, SOL_SOCKET, SO_RCVTIMEO, &(struct timeval){30}, sizeof(struct timeval));
  const int flags = MAP_SHARED | (slot_count == slot_count_max ? MAP_POPULATE : 0);
  struct area* areas = mmap(0, length, PROT_READ | PROT_WRITE, flags, memory, 0);
  client->event = eventfd(0, EFD_NONBLOCK);
  (client->is_guest ? start_guest : start_memif)(client, connection, memory, areas);
}

static uint8_t* frame_at(const struct client* client, const struct ring* ring, uint16_t position) {
  return ring->area->buffers[position % slot_count] + (client->is_guest ? virtio_header_length : 0);
}

/// `own` and `partner` are the three arguments of each.
static void make_frame(uint8_t* frame, int length, char** own, char** partner) {
  // IPv4 with ECN, so that a worker that falls behind drops nothing.
  const uint8_t ip[] = {8, 0, 0x45, 2, (length - 14) >> 8, length - 14, 0, 0, 0x40, 0, 64, 17};
  const uint8_t udp[] = {0x0F, 0xA0, 0, 9, (length - 34) >> 8, length - 34};
  if (!ether_aton_r(partner[1], (void*)frame) || !ether_aton_r(own[1], (void*)(frame + 6)) ||
      !inet_pton(AF_INET, own[2], frame + 26) || !inet_pton(AF_INET, partner[2], frame + 30))
    errx(1, "give a MAC address and an IPv4 address after each socket");
  memcpy(frame + 12, ip, sizeof ip);
  memcpy(frame + 34, udp, sizeof udp);
  uint32_t sum = 0;
  for (int at = 14; at < 34; at += 2)
    sum += frame[at] << 8 | frame[at + 1];
  memcpy(frame + 24, &(uint16_t){htons(0xFFFF - sum % 0xFFFF)}, 2);
}

static void send_until(struct client* client, uint64_t end) {
  const struct ring* ring = &client->out;
  const uint16_t tail = *ring->tail, before = *ring->head;
  uint16_t head = before;
  for (; client->sent < end && (uint16_t)(head - tail) < slot_count; client->sent++) {
    uint8_t* buffer = frame_at(client, ring, head++);
    memcpy(buffer, client->frame, header_length);
    memcpy(buffer + number_offset, &client->sent, sizeof client->sent);
  }
  *ring->head = head;
  if (head != before && !(*ring->flags & 1))
    eventfd_write(client->event, 1);
}

static void receive(struct client* client, struct client* partner) {
  const struct ring* ring = &client->in;
  for (const uint16_t tail = *ring->tail; client->taken != tail; client->taken++) {
    const uint8_t* buffer = frame_at(client, ring, client->taken);
    uint64_t number;
    if (!client->is_guest)
      ring->area->memif.slots[client->taken % slot_count].length = buffer_length;
    // Hosts and containers flood some frames.
    if (memcmp(buffer, partner->frame, 14) != 0)
      continue;
    memcpy(&number, buffer + number_offset, sizeof number);
    arrived++;
    if (number < partner->expected)
      misplaced++;
    else
      partner->expected = number + 1;
  }
  *ring->head = client->taken + slot_count;
}

/// Returns whether all that was sent has arrived.
static bool exchange(int count, uint64_t ahead) {
  uint64_t sent = 0;
  usleep(100);
  for (int index = 0; index < count; index++) {
    receive(&clients[index ^ 1], &clients[index]);
    send_until(&clients[index], clients[index].expected + ahead);
    sent += clients[index].sent;
  }
  return arrived >= sent;
}

/// Exchanges single datagrams until one of each client has arrived, and the switches know all.
static void introduce(int count) {
  const double end = now() + 30;
  for (int known = 0, calm = 0; calm < 5; calm = known == count ? calm + 1 : 0) {
    for (int index = 0; index < count; index++)
      send_until(&clients[index], clients[index].sent + 1);
    usleep(100000);
    exchange(count, 0);
    known = 0;
    for (int index = 0; index < count; index++)
      known += clients[index].expected == clients[index].sent;
    if (now() > end)
      errx(1, "only %d of %d clients reach their partners", known, count);
  }
  for (int index = 0; index < count; index++)
    clients[index].sent = clients[index].expected = 0;
  arrived = misplaced = 0;
}

static int send_on_request(char** own) {
  ring_order = 8;
  slot_count = 1 << ring_order;
  clients->frame_length = header_length;
  make_frame(clients->frame, header_length, own, own + 2);
  connect_client(clients, own[0]);
  for (char request; read(STDIN_FILENO, &request, 1) == 1;) {
    send_until(clients, clients->sent + 1);
    if (write(STDOUT_FILENO, &request, 1) != 1)
      err(1, "answering");
  }
  return 0;
}

int main(int argument_count, char** arguments) {
  if (argument_count == 7 && strcmp(arguments[1], "lone") == 0)
    return send_on_request(arguments + 2);
  const int count = (argument_count - 3) / 3;
  if (count < 2 || count % 2 || count > client_count_max || argument_count % 3)
    errx(2, "usage: client_pairs order|rate SECONDS (SOCKET MAC ADDRESS)...");
  const double seconds = atof(arguments[2]);
  const bool is_rate = strcmp(arguments[1], "rate") == 0;
  // For a rate, the rings must last for a whole time slice of a slow core.
  ring_order = is_rate ? 14 : 8;
  slot_count = 1 << ring_order;
  for (int index = 0; index < count; index++) {
    char** own = arguments + 3 + 3 * index;
    // Short and long frames take different lanes.
    clients[index].frame_length = is_rate || index / 2 % 2 ? long_length : header_length;
    make_frame(clients[index].frame, clients[index].frame_length, own,
               arguments + 3 + 3 * (index ^ 1));
    connect_client(&clients[index], own[0]);
  }
  introduce(count);
  const double start = now();
  if (is_rate) {
    while (now() < start + seconds / 2)
      exchange(count, UINT32_MAX);
    const double middle = now();
    for (arrived = 0; now() < start + seconds;)
      exchange(count, UINT32_MAX);
    printf("%.0f\n", arrived / (now() - middle));
    return 0;
  }
  signal(SIGTERM, stop);
  dprintf(STDOUT_FILENO, "sending\n");
  while (!is_stopping && now() < start + seconds)
    exchange(count, window);
  for (const double end = now() + 10; !exchange(count, 0) && now() < end;) {
  }
  int64_t sent = 0;
  for (int index = 0; index < count; index++)
    sent += clients[index].sent;
  printf("%ld lost and %lu twice or out of order of %ld\n", sent - (int64_t)arrived, misplaced,
         sent);
}
