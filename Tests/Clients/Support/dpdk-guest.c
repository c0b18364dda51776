// SPDX-License-Identifier: Apache-2.0
//
// Tests libweft-dpdk.so at moments that a running weftd reaches only by chance. One thread plays a
// vhost-user guest, the port's thread and two workers in turn. The argument is a folder for
// sockets.

#include "weft_dpdk.h"

#include <dlfcn.h>
#include <fcntl.h>
#include <linux/virtio_net.h>
#include <linux/virtio_ring.h>
#include <poll.h>
#include <rte_ethdev.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#define REAL(function) ((typeof(&function))dlsym(RTLD_NEXT, #function))
#define EXPECT(condition) expect(condition, #condition, __func__)

enum { WORKER_COUNT = 2, CHUNK_COUNT = 4096, SECONDS_PER_TEST = 30 };

extern const struct weft_dpdk weft_dpdk;
static char message[WEFT_DPDK_SENTENCE_LENGTH];

static void expect(bool holds, const char* condition, const char* test) {
  if (holds)
    return;
  printf("dpdk-drivers: FAIL: %s: %s (last message: %s)\n", test, condition, message);
  exit(1);
}

// --- The part of weftd

static struct weft_dpdk_chunks workers[WORKER_COUNT];
static struct weft_dpdk_guest* port;
static struct weft_dpdk_guest_link guest_link;
static int port_event;

static void make_worker(uint32_t number) {
  struct weft_dpdk_chunks* chunks = &workers[number];
  chunks->base = aligned_alloc(RTE_PGSIZE_2M, CHUNK_COUNT * WEFT_DPDK_CHUNK_LENGTH);
  chunks->free = calloc(CHUNK_COUNT, sizeof *chunks->free);
  chunks->owners = calloc(CHUNK_COUNT, sizeof *chunks->owners);
  chunks->successors = calloc(CHUNK_COUNT, sizeof *chunks->successors);
  for (uint32_t chunk = 0; chunk < CHUNK_COUNT; chunk++) {
    chunks->free[chunks->free_count++] = chunk;
    chunks->owners[chunk] = UINT16_MAX;
  }
  EXPECT(weft_dpdk.prepare_worker(number, chunks->base, message));
}

static void serve(void) {
  poll(&(struct pollfd){port_event, POLLIN, 0}, 1, 10);
  weft_dpdk.serve_guest(port, &guest_link, message);
}

static struct weft_dpdk_queue* start_queue(uint32_t worker) {
  struct weft_dpdk_queue* queue =
      weft_dpdk.guest_queue(port, guest_link.epoch, 0, &(int){0}, message);
  EXPECT(queue);
  weft_dpdk.enter(queue, &workers[worker]);
  return queue;
}

static uint32_t receive(struct weft_dpdk_queue* queue, uint32_t worker) {
  struct weft_dpdk_frame frames[WEFT_DPDK_BATCH];
  struct weft_dpdk_offload offloads[WEFT_DPDK_BATCH];
  return weft_dpdk.receive(queue, &workers[worker], frames, offloads,
                           &(struct weft_dpdk_receipt){0});
}

static int send_frame(struct weft_dpdk_queue* queue) {
  const uint32_t chunk = workers[0].free[--workers[0].free_count];
  const struct weft_dpdk_frame frame = {chunk * WEFT_DPDK_CHUNK_LENGTH + WEFT_DPDK_HEADROOM, 64};
  return weft_dpdk.send(queue, &workers[0], &frame, 1);
}

// --- The guest

enum { INWARD, OUTWARD, ENTRIES = 16, BUFFER_LENGTH = 2048, RING_LENGTH = 1 << 16 };
/// Requests of QEMU's "Vhost-user Protocol".
enum {
  GET_FEATURES = 1,
  SET_FEATURES = 2,
  SET_MEM_TABLE = 5,
  SET_VRING_NUM = 8,
  SET_VRING_ADDR = 9,
  SET_VRING_BASE = 10,
  GET_VRING_BASE = 11,
  SET_VRING_KICK = 12,
  SET_VRING_CALL = 13,
  POSTCOPY_LISTEN = 29,
};

static struct sockaddr_un address = {.sun_family = AF_UNIX};
static int connection, calls[2];
static uint8_t* memory;
static struct vring rings[2];

/// Sends a request whose body has 64-bit words. `descriptor` may be -1.
#define ASK(request, descriptor, ...)                                                              \
  ask(request, descriptor, (uint64_t[]){__VA_ARGS__}, sizeof((uint64_t[]){__VA_ARGS__}))

static void ask(uint32_t request, int descriptor, void* body, uint32_t size) {
  struct iovec parts[] = {{(uint32_t[]){request, 1, size}, 12}, {body, size}};
  union {
    struct cmsghdr header;
    char room[CMSG_SPACE(sizeof(int))];
  } control = {{CMSG_LEN(sizeof(int)), SOL_SOCKET, SCM_RIGHTS}};
  memcpy(CMSG_DATA(&control.header), &descriptor, sizeof descriptor);
  const struct msghdr whole = {.msg_iov = parts,
                               .msg_iovlen = 2,
                               .msg_control = &control,
                               .msg_controllen = descriptor < 0 ? 0 : sizeof control};
  EXPECT(sendmsg(connection, &whole, 0) == 12 + size);
}

static void await_reply(void) {
  while (recv(connection, (char[20]){0}, 20, MSG_DONTWAIT) != 20)
    serve();
  serve();
}

/// Returns once the library has handled all requests.
static void settle(void) {
  ask(GET_FEATURES, -1, NULL, 0);
  await_reply();
}

static void connect_guest(void) {
  const struct weft_dpdk_guest_request request = {
      .name = "net_vhost0", .path = address.sun_path, .options.offers_tso = true};
  port = weft_dpdk.open_guest(&request, &port_event, message);
  connection = socket(AF_UNIX, SOCK_STREAM, 0);
  EXPECT(port && connect(connection, (void*)&address, sizeof address) == 0);
}

static void start_ring(uint64_t number) {
  const struct vring* ring = &rings[number];
  ASK(SET_VRING_NUM, -1, number | (uint64_t)ENTRIES << 32);
  ASK(SET_VRING_BASE, -1, number | (uint64_t)ring->used->idx << 32);
  ASK(SET_VRING_ADDR, -1, number, (uintptr_t)ring->desc, (uintptr_t)ring->used,
      (uintptr_t)ring->avail, 0);
  ASK(SET_VRING_CALL, calls[number], number);
  ASK(SET_VRING_KICK, eventfd(0, 0), number);
}

/// Starts a guest whose call descriptors have these flags.
static void start_guest(int flags) {
  connect_guest();
  const int file = memfd_create("guest", 0);
  EXPECT(ftruncate(file, 2 * RING_LENGTH) == 0);
  memory = mmap(NULL, 2 * RING_LENGTH, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
  ASK(SET_FEATURES, -1,
      1ULL << VIRTIO_F_VERSION_1 | 1 << VIRTIO_NET_F_CSUM | 1 << VIRTIO_NET_F_HOST_TSO4);
  ASK(SET_MEM_TABLE, file, 1, 0, 2 * RING_LENGTH, (uintptr_t)memory, 0);
  for (int number = INWARD; number <= OUTWARD; number++) {
    vring_init(&rings[number], ENTRIES, memory + number * RING_LENGTH, 64);
    calls[number] = eventfd(0, flags);
    start_ring(number);
  }
  settle();
  EXPECT(guest_link.queue_count == 1);
}

static void end_guest(void) {
  weft_dpdk.close_guest(port);
  close(connection);
}

/// Offers an empty buffer on the inward ring, or a TCP GSO packet on the outward one.
static void offer(int number) {
  static const struct {
    struct virtio_net_hdr_v1 header;
    uint8_t frame[1054];
  } packet = {{.flags = VIRTIO_NET_HDR_F_NEEDS_CSUM,
               .gso_type = VIRTIO_NET_HDR_GSO_TCPV4,
               .gso_size = 500,
               .csum_start = 34,
               .csum_offset = 16},
              {[12] = 0x08, [14] = 0x45, [23] = IPPROTO_TCP, [46] = 0x50}};
  struct vring* ring = &rings[number];
  const uint16_t entry = ring->avail->idx % ENTRIES;
  const uint32_t start = number * RING_LENGTH + (1 + entry) * BUFFER_LENGTH;
  memcpy(memory + start, &packet, sizeof packet);
  ring->desc[entry] = (struct vring_desc){
      .addr = start, .len = sizeof packet, .flags = number == INWARD ? VRING_DESC_F_WRITE : 0};
  ring->avail->ring[entry] = entry;
  ring->avail->idx++;
}

static bool is_signalled(int descriptor) {
  return poll(&(struct pollfd){descriptor, POLLIN, 0}, 1, 0) == 1 &&
         eventfd_read(descriptor, &(eventfd_t){0}) == 0;
}

static void exchange_frames(struct weft_dpdk_queue* queue) {
  offer(INWARD);
  offer(OUTWARD);
  EXPECT(send_frame(queue) == 1 && receive(queue, 0) == 1);
}

// --- Tests

static void a_full_call_descriptor_that_blocks_does_not_stall_the_worker(void) {
  for (int is_blocking_at_first = 0; is_blocking_at_first <= 1; is_blocking_at_first++) {
    start_guest(is_blocking_at_first ? 0 : EFD_NONBLOCK);
    struct weft_dpdk_queue* queue = start_queue(0);
    for (int number = INWARD; number <= OUTWARD; number++) {
      EXPECT(is_blocking_at_first || fcntl(calls[number], F_SETFL, 0) == 0);
      EXPECT(eventfd_write(calls[number], UINT64_MAX - 1) == 0);
    }
    exchange_frames(queue);
    exchange_frames(queue);
    end_guest();
  }
}

static void each_ring_interrupts_by_its_latest_descriptor_and_only_if_asked(void) {
  start_guest(0);
  struct weft_dpdk_queue* queue = start_queue(0);
  offer(INWARD);
  EXPECT(send_frame(queue) == 1 && is_signalled(calls[INWARD]) && !is_signalled(calls[OUTWARD]));
  const int latest = eventfd(0, 0);
  ASK(SET_VRING_CALL, latest, INWARD);
  settle();
  exchange_frames(queue);
  EXPECT(is_signalled(latest) && is_signalled(calls[OUTWARD]) && !is_signalled(calls[INWARD]));
  rings[INWARD].avail->flags = VRING_AVAIL_F_NO_INTERRUPT;
  exchange_frames(queue);
  EXPECT(!is_signalled(latest) && is_signalled(calls[OUTWARD]));
  end_guest();
}

static void post_copy_without_its_option_disconnects_the_guest(void) {
  connect_guest();
  ask(POSTCOPY_LISTEN, -1, NULL, 0);
  while (recv(connection, &(char){0}, 1, MSG_DONTWAIT) != 0)
    serve();
  EXPECT(strstr(message, "postcopy-support=1"));
  end_guest();
}

static void a_guest_that_stops_during_a_move_leaves_no_frame_of_the_old_worker(void) {
  start_guest(0);
  struct weft_dpdk_queue* queue = start_queue(0);
  // A GSO packet is returned alone, so the second one waits in the queue.
  offer(OUTWARD);
  offer(OUTWARD);
  EXPECT(receive(queue, 0) == 1 && weft_dpdk.holds_frames(queue));
  ASK(GET_VRING_BASE, -1, OUTWARD);
  await_reply();
  EXPECT(!weft_dpdk.holds_frames(queue));
  weft_dpdk.leave(queue);
  start_ring(OUTWARD);
  settle();
  queue = start_queue(1);
  EXPECT(guest_link.queue_count == 1 && receive(queue, 1) == 0);
  EXPECT(weft_dpdk.drain(queue) == 1 && weft_dpdk.drain(queue) == 0);
  end_guest();
}

static struct rte_mempool* copy_pool;

int rte_eth_rx_queue_setup(uint16_t id, uint16_t queue, uint16_t length, unsigned node,
                           const struct rte_eth_rxconf* wanted, struct rte_mempool* pool) {
  copy_pool = pool;
  return REAL(rte_eth_rx_queue_setup)(id, queue, length, node, wanted, pool);
}

static void a_worker_keeps_no_mbufs_of_a_device_that_it_has_left(void) {
  const struct weft_dpdk_request request = {
      .name = "net_null0", .devargs = "net_null0", .frame_length_max = 1514};
  struct weft_dpdk_port* device = weft_dpdk.open(&request, &(struct weft_dpdk_device){0}, message);
  EXPECT(device && weft_dpdk.start(device, message));
  struct weft_dpdk_link link;
  weft_dpdk.link(device, &link);
  weft_dpdk.admit(device, link.epoch, true);
  struct weft_dpdk_queue* queue = weft_dpdk.queue(device, 0);
  weft_dpdk.enter(queue, &workers[0]);
  const struct rte_mempool_cache* cache = rte_mempool_default_cache(copy_pool, rte_lcore_id());
  EXPECT(send_frame(queue) == 1 && cache->len > 0);
  weft_dpdk.leave(queue);
  EXPECT(cache->len == 0);
  weft_dpdk.close(device);
}

static const char* running_test;

static void on_alarm(int number) { expect(false, "it does not end", running_test); }

#define RUN(test) (running_test = #test, alarm(SECONDS_PER_TEST), test())

int main(int count, char** arguments) {
  const uint32_t cores[WORKER_COUNT] = {1022, 1023};
  const struct weft_dpdk_options options = {.cores = cores,
                                            .worker_count = WORKER_COUNT,
                                            .chunk_count = CHUNK_COUNT,
                                            .device_names = "net_null0 net_vhost0"};
  EXPECT(count == 2 && weft_dpdk.initialise(&options, message));
  snprintf(address.sun_path, sizeof address.sun_path, "%s/socket", arguments[1]);
  signal(SIGALRM, on_alarm);
  for (uint32_t number = 0; number < WORKER_COUNT; number++)
    make_worker(number);
  RUN(a_full_call_descriptor_that_blocks_does_not_stall_the_worker);
  RUN(each_ring_interrupts_by_its_latest_descriptor_and_only_if_asked);
  RUN(post_copy_without_its_option_disconnects_the_guest);
  RUN(a_guest_that_stops_during_a_move_leaves_no_frame_of_the_old_worker);
  RUN(a_worker_keeps_no_mbufs_of_a_device_that_it_has_left);
}
