// SPDX-License-Identifier: Apache-2.0
//
// The tester's AF_XDP driver: one socket and UMEM per queue. Only queue 0 transmits.

#define _GNU_SOURCE
#include "tester_port.h"

#include <CPrograms.h>
#include <CXDP.h>
#include <errno.h>
#include <ifaddrs.h>
#include <linux/if_link.h>
#include <net/if.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum { CHUNK = 4096, RECEIVING = 4096, SENDING = 512 };

struct queue {
  uint8_t* memory;
  size_t length;
  struct xsk_umem* umem;
  struct xsk_socket* socket;
  struct xsk_ring_prod fill, transmit;
  struct xsk_ring_cons receive, completion;
};

struct device {
  struct tester_port port;
  char name[IF_NAMESIZE];
  unsigned index;
  struct cxdp_program program;
  int link;
  /// A stack of free TX chunks.
  uint64_t free[SENDING];
  unsigned free_count;
  uint64_t send_drops;
  /// The NIC's missed frames since opening, and the last value of its 32-bit counter.
  uint64_t missed;
  uint32_t missed_counter;
  /// The queue and RX ring position of the last burst.
  uint32_t current, position;
  uint32_t queue_count;
  struct queue queues[];
};

/// Kicks the TX ring and reclaims completed chunks.
static void flush(struct device* device) {
  struct queue* queue = &device->queues[0];
  // In copy mode, EBUSY means that the driver dropped a frame.
  if (xsk_ring_prod__needs_wakeup(&queue->transmit) &&
      cxdp_wakeup(xsk_socket__fd(queue->socket)) == EBUSY)
    device->send_drops++;
  uint32_t position;
  const uint32_t count = xsk_ring_cons__peek(&queue->completion, SENDING, &position);
  for (uint32_t index = 0; index < count; index++)
    device->free[device->free_count++] =
        *xsk_ring_cons__comp_addr(&queue->completion, position + index);
  xsk_ring_cons__release(&queue->completion, count);
}

static unsigned claim(struct tester_port* port, uint8_t** buffers, unsigned count) {
  struct device* device = (struct device*)port;
  count = count < device->free_count ? count : device->free_count;
  for (unsigned index = 0; index < count; index++)
    buffers[index] = device->queues[0].memory + device->free[device->free_count - 1 - index];
  return count;
}

static unsigned send_claimed(struct tester_port* port, const uint32_t* lengths, unsigned count) {
  struct device* device = (struct device*)port;
  struct xsk_ring_prod* ring = &device->queues[0].transmit;
  uint32_t position = 0;
  count = xsk_ring_prod__reserve(ring, count, &position);
  for (unsigned index = 0; index < count; index++)
    *xsk_ring_prod__tx_desc(ring, position + index) =
        (struct xdp_desc){device->free[--device->free_count], lengths[index]};
  xsk_ring_prod__submit(ring, count);
  flush(device);
  return count;
}

static unsigned receive(struct tester_port* port, const uint8_t** frames, uint32_t* lengths) {
  struct device* device = (struct device*)port;
  if (device->free_count < SENDING)
    flush(device);
  for (uint32_t turn = 0; turn < device->queue_count; turn++) {
    device->current = (device->current + 1) % device->queue_count;
    struct queue* queue = &device->queues[device->current];
    const uint32_t count = xsk_ring_cons__peek(&queue->receive, LOAD_BURST, &device->position);
    for (uint32_t index = 0; index < count; index++) {
      const struct xdp_desc* frame =
          xsk_ring_cons__rx_desc(&queue->receive, device->position + index);
      frames[index] = queue->memory + frame->addr;
      lengths[index] = frame->len;
    }
    if (count > 0)
      return count;
    if (xsk_ring_prod__needs_wakeup(&queue->fill))
      cxdp_wakeup_receiving(xsk_socket__fd(queue->socket));
  }
  return 0;
}

static void release(struct tester_port* port, unsigned count) {
  struct device* device = (struct device*)port;
  struct queue* queue = &device->queues[device->current];
  uint32_t position = 0;
  // Cannot fail: the fill ring has twice as many slots as there are chunks.
  xsk_ring_prod__reserve(&queue->fill, count, &position);
  for (unsigned index = 0; index < count; index++)
    *xsk_ring_prod__fill_addr(&queue->fill, position + index) =
        xsk_ring_cons__rx_desc(&queue->receive, device->position + index)->addr / CHUNK * CHUNK;
  xsk_ring_prod__submit(&queue->fill, count);
  xsk_ring_cons__release(&queue->receive, count);
}

/// Reads the interface's state and its NIC's counters.
static void look_at_interface(struct device* device, struct tester_port_status* status) {
  struct ifaddrs* all;
  if (getifaddrs(&all) != 0)
    return;
  status->is_gone = if_nametoindex(device->name) != device->index;
  for (const struct ifaddrs* one = all; one; one = one->ifa_next) {
    if (!one->ifa_data || strcmp(one->ifa_name, device->name) != 0)
      continue;
    const struct rtnl_link_stats* counters = one->ifa_data;
    const uint32_t counter = counters->rx_missed_errors + counters->rx_fifo_errors;
    // A NIC reset restarts the counter.
    if ((int32_t)(counter - device->missed_counter) > 0)
      device->missed += counter - device->missed_counter;
    device->missed_counter = counter;
    status->is_up = one->ifa_flags & IFF_RUNNING;
  }
  freeifaddrs(all);
}

static struct tester_port_status status(struct tester_port* port) {
  struct device* device = (struct device*)port;
  struct tester_port_status status = {.send_drops = device->send_drops};
  look_at_interface(device, &status);
  status.receive_drops = device->missed;
  for (uint32_t number = 0; number < device->queue_count; number++) {
    struct xdp_statistics counters = {0};
    cxdp_read_statistics(xsk_socket__fd(device->queues[number].socket), &counters);
    status.receive_drops += counters.rx_dropped + counters.rx_ring_full;
  }
  return status;
}

static void close_device(struct tester_port* port) {
  struct device* device = (struct device*)port;
  const int descriptors[] = {device->link, device->program.program, device->program.sockets,
                             device->program.map};
  for (size_t index = 0; index < sizeof descriptors / sizeof *descriptors; index++)
    if (descriptors[index] >= 0)
      close(descriptors[index]);
  for (uint32_t number = 0; number < device->queue_count; number++) {
    struct queue* queue = &device->queues[number];
    if (queue->socket)
      xsk_socket__delete(queue->socket);
    if (queue->umem)
      xsk_umem__delete(queue->umem);
    if (queue->memory)
      munmap(queue->memory, queue->length);
  }
  free(device);
}

/// Returns 0 or a negated errno.
static int open_queue(struct device* device, uint32_t number, bool is_native) {
  struct queue* queue = &device->queues[number];
  queue->length = (size_t)CHUNK * (RECEIVING + (number == 0 ? SENDING : 0));
  void* memory =
      mmap(NULL, queue->length, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  if (memory == MAP_FAILED)
    return -errno;
  queue->memory = memory;
  const struct xsk_umem_config sizes = {2 * RECEIVING, SENDING, CHUNK};
  int result = cxdp_register_memory(&queue->umem, memory, queue->length, &queue->fill,
                                    &queue->completion, &sizes);
  if (result != 0)
    return result;
  uint32_t position = 0;
  xsk_ring_prod__reserve(&queue->fill, RECEIVING, &position);
  for (uint32_t chunk = 0; chunk < RECEIVING; chunk++)
    *xsk_ring_prod__fill_addr(&queue->fill, position + chunk) = (uint64_t)chunk * CHUNK;
  xsk_ring_prod__submit(&queue->fill, RECEIVING);
  // Without a mode flag, the kernel uses zero-copy if the driver supports it.
  const struct xsk_socket_config wishes = {.rx_size = RECEIVING,
                                           .tx_size = SENDING,
                                           .libxdp_flags = XSK_LIBXDP_FLAGS__INHIBIT_PROG_LOAD,
                                           .bind_flags =
                                               XDP_USE_NEED_WAKEUP | (is_native ? 0 : XDP_COPY)};
  // The kernel releases the queue of an exited process asynchronously.
  for (int tries = 0; tries < 100; tries++) {
    result = xsk_socket__create(&queue->socket, device->name, number, queue->umem, &queue->receive,
                                &queue->transmit, &wishes);
    if (result != -EBUSY)
      break;
    usleep(20 * 1000);
  }
  if (result != 0)
    return result;
  const int descriptor = xsk_socket__fd(queue->socket);
  cxdp_raise_send_limits(descriptor, SENDING);
  return cxdp_set_entry(device->program.sockets, &number, &descriptor);
}

static bool take_over(struct device* device, char* sentence) {
  const struct cprograms_object embedded = cprograms_port();
  const struct cxdp_object object = {embedded.bytes, embedded.size, "weft_port", "missed"};
  struct cxdp_program program;
  int result = cxdp_load_program(&object, &program);
  if (result < 0)
    return tester_fail(sentence, "the kernel loads no XDP program: %s", strerror(-result));
  device->program = program;
  device->link = cxdp_link_program(device->index, program.program, CXDP_MODE_NATIVE);
  const bool is_native = device->link >= 0;
  if (!is_native)
    device->link = cxdp_link_program(device->index, program.program, CXDP_MODE_GENERIC);
  if (device->link < 0)
    return tester_fail(sentence, "%s takes no XDP program: %s", device->name,
                       strerror(-device->link));
  for (uint32_t number = 0; number < device->queue_count; number++)
    if ((result = open_queue(device, number, is_native)) != 0)
      return tester_fail(sentence, "queue %u of %s gives no socket of AF_XDP: %s", number,
                         device->name, strerror(-result));
  while (device->free_count < SENDING) {
    device->free[device->free_count] = (uint64_t)(RECEIVING + device->free_count) * CHUNK;
    device->free_count++;
  }
  status(&device->port);
  device->missed = 0;
  snprintf(sentence, TESTER_SENTENCE_LENGTH, "%s by AF_XDP, %s, %s, %u queue%s", device->name,
           is_native ? "native" : "generic",
           cxdp_is_zero_copy(xsk_socket__fd(device->queues[0].socket)) ? "zero-copy" : "copy",
           device->queue_count, device->queue_count == 1 ? "" : "s");
  return true;
}

struct tester* tester_open_xdp(const char* interface, uint32_t queue_count, char* sentence) {
  if (queue_count < 1 || queue_count > CPROGRAMS_QUEUE_COUNT)
    return tester_fail(sentence, "%s has %u queues; accepted: 1 to %d, by `ethtool -L`", interface,
                       queue_count, CPROGRAMS_QUEUE_COUNT);
  struct device* device = calloc(1, sizeof *device + queue_count * sizeof *device->queues);
  if (!device)
    return tester_fail(sentence, "no memory is left");
  *device = (struct device){.port = {claim, send_claimed, receive, release, status, close_device},
                            .index = if_nametoindex(interface),
                            .program = {-1, -1, -1, -1},
                            .link = -1,
                            .queue_count = queue_count};
  snprintf(device->name, sizeof device->name, "%s", interface);
  if (take_over(device, sentence))
    return tester_make(&device->port, sentence);
  close_device(&device->port);
  return NULL;
}
