// SPDX-License-Identifier: Apache-2.0
//
// A polling memif 2.0 client with one region, one ring per direction and single-buffer frames. It
// sends interrupts if the server requests them.
//
//     region   TX ring │ RX ring │ TX buffers │ RX buffers

#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#include "load.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

enum { ACK = 1, HELLO, INIT, ADD_REGION, ADD_RING, CONNECT, CONNECTED, DISCONNECT };
enum { VERSION = 0x0200, COOKIE = 0x3E31F20, NO_INTERRUPTS = 1, TO_SERVER = 1 };

/// A memif control message: 128 bytes, packed, in host byte order.
struct __attribute__((packed)) message {
  uint16_t type;
  union __attribute__((packed)) {
    struct __attribute__((packed)) {
      char name[32];
      uint16_t oldest, newest, last_region, last_ring_to_client, last_ring_to_server;
      uint8_t ring_bits;
    } hello;
    struct __attribute__((packed)) {
      uint16_t version;
      uint32_t interface;
      uint8_t mode;
      char secret[24], name[32];
    } init;
    struct __attribute__((packed)) {
      uint16_t index;
      uint64_t size;
    } region;
    struct __attribute__((packed)) {
      uint16_t flags, index, region;
      uint32_t offset;
      uint8_t bits;
    } ring;
    struct __attribute__((packed)) {
      uint32_t code;
      char reason[96];
    } disconnect;
    char name[126];
  };
};
_Static_assert(sizeof(struct message) == 128, "as the protocol has it");

struct descriptor {
  uint16_t flags, region;
  uint32_t length, offset, metadata;
};

/// The client moves `head` of both rings, the server `tail`.
struct ring {
  uint32_t cookie;
  _Atomic uint16_t flags, head;
  _Alignas(64) _Atomic uint16_t tail;
  _Alignas(64) struct descriptor descriptors[LOAD_RING_MAX];
};

struct region {
  struct ring sending, receiving;
  uint8_t sent[LOAD_RING_MAX][LOAD_BUFFER], received[LOAD_RING_MAX][LOAD_BUFFER];
};

struct client {
  struct load_port port;
  struct region* region;
  int channel, interrupt;
  /// The TX ring's next slot and cached tail.
  uint16_t head, tail;
  /// The RX ring's next slot.
  uint16_t next;
  /// Descriptors per ring, a power of two.
  unsigned length;
};

unsigned load_ring(void) {
  unsigned length = (unsigned)atoi(getenv("WEFT_LOAD_RING") ?: "1024");
  if (length < 1024 || length > LOAD_RING_MAX || (length & (length - 1)))
    load_fail("WEFT_LOAD_RING is %u; accepted: 1024, 2048 or 4096", length);
  return length;
}

static bool claim(struct load_port* port, uint8_t** buffers, unsigned count) {
  struct client* client = (struct client*)port;
  if ((uint16_t)(client->head - client->tail) + count > client->length)
    client->tail = atomic_load_explicit(&client->region->sending.tail, memory_order_acquire);
  if ((uint16_t)(client->head - client->tail) + count > client->length)
    return false;
  for (unsigned index = 0, mask = client->length - 1; index < count; index++)
    buffers[index] = client->region->sent[(client->head + index) & mask];
  return true;
}

/// Enqueues the claimed buffers. A `stride` of 0 uses `lengths[0]` for all frames.
static inline unsigned publish(struct load_port* port, const uint32_t* lengths,
                               const unsigned stride, unsigned count) {
  struct client* client = (struct client*)port;
  struct ring* ring = &client->region->sending;
  for (unsigned index = 0, mask = client->length - 1; index < count; index++) {
    unsigned slot = (client->head + index) & mask;
    ring->descriptors[slot] =
        (struct descriptor){.length = lengths[index * stride],
                            .offset = offsetof(struct region, sent) + slot * LOAD_BUFFER};
  }
  client->head += count;
  // Sequential consistency prevents a lost wakeup if the server is about to sleep.
  atomic_store(&ring->head, client->head);
  if (!(atomic_load(&ring->flags) & NO_INTERRUPTS))
    eventfd_write(client->interrupt, 1);
  return count;
}

static unsigned send_claimed(struct load_port* port, unsigned count, uint32_t length) {
  return publish(port, &length, 0, count);
}

unsigned load_send_memif(struct load_port* port, const uint32_t* lengths, unsigned count) {
  return publish(port, lengths, 1, count);
}

static unsigned receive(struct load_port* port, const uint8_t** frames, uint32_t* lengths) {
  struct client* client = (struct client*)port;
  struct ring* ring = &client->region->receiving;
  uint16_t ready = atomic_load_explicit(&ring->tail, memory_order_acquire) - client->next;
  unsigned count = ready < LOAD_BURST ? ready : LOAD_BURST;
  for (unsigned index = 0, mask = client->length - 1; index < count; index++) {
    unsigned slot = (client->next + index) & mask;
    frames[index] = client->region->received[slot];
    lengths[index] = ring->descriptors[slot].length;
  }
  return count;
}

/// Offers the next buffers to the server, a whole ring ahead.
static void release(struct load_port* port, unsigned count) {
  struct client* client = (struct client*)port;
  struct ring* ring = &client->region->receiving;
  for (unsigned index = 0, mask = client->length - 1; index < count; index++) {
    unsigned slot = (client->next + index) & mask;
    ring->descriptors[slot] = (struct descriptor){
        .length = LOAD_BUFFER, .offset = offsetof(struct region, received) + slot * LOAD_BUFFER};
  }
  client->next += count;
  atomic_store_explicit(&ring->head, (uint16_t)(client->next + client->length),
                        memory_order_release);
}

static struct message expect(int channel, const char* path, uint16_t type) {
  struct message message;
  ssize_t length = recv(channel, &message, sizeof message, 0);
  if (length != sizeof message)
    load_fail("%s: the server does not answer: %s", path,
              length < 0 ? strerror(errno) : "it has closed the socket");
  if (message.type == DISCONNECT)
    load_fail("%s: the server refuses: %.96s", path, message.disconnect.reason);
  if (message.type != type)
    load_fail("%s: the server sent message %u instead of %u", path, message.type, type);
  return message;
}

/// Sends a message, with a descriptor unless that is -1, and waits for its answer.
static void ask(int channel, const char* path, struct message message, int file) {
  _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof file)] = {0};
  struct iovec part = {&message, sizeof message};
  struct msghdr header = {.msg_iov = &part, .msg_iovlen = 1};
  if (file >= 0) {
    header.msg_control = control;
    header.msg_controllen = sizeof control;
    *CMSG_FIRSTHDR(&header) = (struct cmsghdr){
        .cmsg_len = CMSG_LEN(sizeof file), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS};
    memcpy(CMSG_DATA(CMSG_FIRSTHDR(&header)), &file, sizeof file);
  }
  if (sendmsg(channel, &header, MSG_NOSIGNAL) < 0)
    load_fail("%s: sendmsg: %s", path, strerror(errno));
  expect(channel, path, message.type == CONNECT ? CONNECTED : ACK);
}

static int dial(const char* path) {
  struct sockaddr_un address = {.sun_family = AF_UNIX};
  struct timeval limit = {.tv_sec = 20};
  if (strlen(path) >= sizeof address.sun_path)
    load_fail("%s: too long for a socket; accepted: %zu bytes", path, sizeof address.sun_path - 1);
  strcpy(address.sun_path, path);
  socklen_t length = sizeof address;
  if (path[0] == '@') {
    address.sun_path[0] = 0;
    length = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + strlen(path));
  }
  int channel = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
  if (channel < 0 || setsockopt(channel, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit) < 0 ||
      connect(channel, (struct sockaddr*)&address, length) < 0)
    load_fail("%s: no memif server can be reached: %s", path, strerror(errno));
  return channel;
}

/// Sends ADD_RING and returns the ring's interrupt eventfd.
static int add_ring(int channel, const char* path, uint16_t flags, uint32_t offset) {
  int interrupt = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
  if (interrupt < 0)
    load_fail("%s: eventfd: %s", path, strerror(errno));
  struct message message = {
      .type = ADD_RING,
      .ring = {.flags = flags, .offset = offset, .bits = __builtin_ctz(load_ring())}};
  ask(channel, path, message, interrupt);
  return interrupt;
}

struct load_port* load_connect_memif(const char* path, bool is_silent) {
  int file = memfd_create("pktbench", MFD_CLOEXEC | MFD_ALLOW_SEALING);
  if (file < 0 || ftruncate(file, sizeof(struct region)) < 0 ||
      fcntl(file, F_ADD_SEALS, F_SEAL_SHRINK) < 0)
    load_fail("%s: no shared memory: %s", path, strerror(errno));
  struct region* region = mmap(NULL, sizeof *region, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
  struct client* client = calloc(1, sizeof *client);
  if (region == MAP_FAILED || !client)
    load_fail("%s: no memory: %s", path, strerror(errno));
  *client = (struct client){
      .port = {claim, send_claimed, receive, release}, .region = region, .length = load_ring()};
  region->sending.cookie = region->receiving.cookie = COOKIE;
  region->receiving.flags = NO_INTERRUPTS;
  // Leave an idle port's pages untouched to save memory.
  for (unsigned slot = 0; slot < client->length && !is_silent; slot++)
    load_fill(region->sent[slot]);

  // Keep the socket open: closing it takes the link down.
  int channel = client->channel = dial(path);
  struct message hello = expect(channel, path, HELLO);
  if (hello.hello.oldest > VERSION || hello.hello.newest < VERSION ||
      hello.hello.ring_bits < __builtin_ctz(load_ring()))
    load_fail("%s: the server lacks version 2.0, or rings of %u", path, client->length);
  ask(channel, path, (struct message){INIT, .init = {VERSION, .name = "pktbench"}}, -1);
  ask(channel, path, (struct message){ADD_REGION, .region.size = sizeof *region}, file);
  close(file);
  client->interrupt = add_ring(channel, path, TO_SERVER, offsetof(struct region, sending));
  close(add_ring(channel, path, 0, offsetof(struct region, receiving)));
  ask(channel, path, (struct message){CONNECT, .name = "pktbench"}, -1);
  // Fill the RX ring last, because the server may reset the ring indices on connect.
  client->next = (uint16_t)-client->length;
  release(&client->port, client->length);
  return &client->port;
}

bool load_is_memif_connected(struct load_port* port) {
  // After connecting, the only message from the server is DISCONNECT.
  return poll(&(struct pollfd){((struct client*)port)->channel, POLLIN}, 1, 0) <= 0;
}

void load_close_memif(struct load_port* port) {
  struct client* client = (struct client*)port;
  close(client->channel);
  close(client->interrupt);
  munmap(client->region, sizeof *client->region);
  free(client);
}
