// SPDX-License-Identifier: Apache-2.0
//
// Opens and closes a guest's port, and follows what the guest negotiates with the vhost library.

#include "guest.h"

#include <linux/virtio_config.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>

/// The open guests. Requires `eal_begin`.
static struct weft_dpdk_guest* first_guest;
/// The guest of each of the library's connections.
static struct weft_dpdk_guest* _Atomic guests[RTE_MAX_VHOST_DEVICE];
/// The guest for which this thread is connecting the library.
static __thread struct weft_dpdk_guest* connecting_guest;
/// The request that the library's thread is handling.
static __thread uint32_t handled_request;

bool watch_edges(int poller, int descriptor, uint32_t events) {
  struct epoll_event event = {.events = events | EPOLLET};
  return epoll_ctl(poller, EPOLL_CTL_ADD, descriptor, &event) == 0;
}

void close_descriptor(int* descriptor) {
  if (*descriptor >= 0)
    close(*descriptor);
  *descriptor = -1;
}

void guest_await_workers(const struct weft_dpdk_guest* guest) {
  for (uint32_t number = 0; number < PAIR_COUNT_MAX; number++)
    while (atomic_load(&guest->queues[number].use) != use_none)
      usleep(20);
}

static bool has_feature(const struct weft_dpdk_guest* guest, int feature) {
  return guest->features >> feature & 1;
}

// --- The library's callbacks

static enum rte_vhost_msg_result will_handle(int vid, void* message) {
  static __thread bool takes_bus_errors;
  if (!takes_bus_errors) {
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGBUS);
    takes_bus_errors = pthread_sigmask(SIG_UNBLOCK, &signals, NULL) == 0;
  }
  touched_guest = guests[vid];
  memcpy(&handled_request, message, sizeof handled_request);
  views_will_handle(guests[vid], handled_request);
  return RTE_VHOST_MSG_RESULT_NOT_HANDLED;
}

static enum rte_vhost_msg_result did_handle(int vid, void* message) {
  struct weft_dpdk_guest* guest = guests[vid];
  pthread_mutex_lock(&guest->lock);
  guest->pair_count = RTE_MIN(rte_vhost_get_vring_num(vid) / 2, PAIR_COUNT_MAX);
  // The library does not report the rings that it resets or frees.
  const uint32_t kept = handled_request == request_reset_owner ? 0 : rte_vhost_get_vring_num(vid);
  for (uint32_t ring = kept; ring < 2 * PAIR_COUNT_MAX; ring++)
    *(ring % 2 ? &guest->ready_outward : &guest->ready_inward) &= ~(1ULL << ring / 2);
  pthread_mutex_unlock(&guest->lock);
  views_did_handle(guest, handled_request);
  if (handled_request == request_set_mem_table) {
    guest->is_remapping = false;
    eventfd_write(guest->change_event, 1);
  }
  // A request can bring a frame without a kick, as after a migration, or let a worker reach a ring
  // on which it could not ask for kicks.
  eventfd_write(guest->wake_event, 1);
  return RTE_VHOST_MSG_RESULT_NOT_HANDLED;
}

static int did_connect(int vid) {
  static const struct rte_vhost_user_extern_ops hooks = {will_handle, did_handle};
  connecting_guest->vid = vid;
  guests[vid] = connecting_guest;
  return rte_vhost_extern_callback_register(vid, &hooks, NULL);
}

/// The library holds the rings' locks, for which a worker may be waiting.
static int ring_did_change(int vid, uint16_t ring, int is_ready) {
  struct weft_dpdk_guest* guest = guests[vid];
  // A ring whose descriptor is replaced is ready again at once. Its queue need not be recreated.
  const bool is_brief = !is_ready && (handled_request == request_set_vring_call ||
                                      handled_request == request_set_vring_kick);
  if (is_brief || ring >= 2 * PAIR_COUNT_MAX)
    return 0;
  pthread_mutex_lock(&guest->lock);
  uint64_t* ready = ring % 2 ? &guest->ready_outward : &guest->ready_inward;
  *ready &= ~(1ULL << ring / 2);
  *ready |= (uint64_t)(is_ready != 0) << ring / 2;
  pthread_mutex_unlock(&guest->lock);
  eventfd_write(guest->change_event, 1);
  eventfd_write(guest->wake_event, 1);
  return 0;
}

static int driver_did_start(int vid) {
  struct weft_dpdk_guest* guest = guests[vid];
  pthread_mutex_lock(&guest->lock);
  guest->epoch++;
  guest->is_running = rte_vhost_get_negotiated_features(vid, &guest->features) == 0;
  pthread_mutex_unlock(&guest->lock);
  eventfd_write(guest->change_event, 1);
  return 0;
}

/// The library frees the rings once this returns.
static void driver_will_stop(int vid) {
  struct weft_dpdk_guest* guest = guests[vid];
  pthread_mutex_lock(&guest->lock);
  guest->epoch++;
  guest->is_running = false;
  for (uint32_t number = 0; number < PAIR_COUNT_MAX; number++)
    atomic_store(&guest->queues[number].is_admitted, false);
  pthread_mutex_unlock(&guest->lock);
  guest_await_workers(guest);
  eventfd_write(guest->change_event, 1);
}

// --- Connections

bool guest_register(struct weft_dpdk_guest* guest) {
  static const struct rte_vhost_device_ops callbacks = {.new_connection = did_connect,
                                                        .vring_state_changed = ring_did_change,
                                                        .new_device = driver_did_start,
                                                        .destroy_device = driver_will_stop,
                                                        .guest_notified = ring_needs_interrupt};
  // The library starts its thread without a lock.
  static pthread_mutex_t start_lock = PTHREAD_MUTEX_INITIALIZER;
  const struct weft_dpdk_guest_options* options = &guest->options;
  const char* path = guest->library_path;
  const uint64_t flags = RTE_VHOST_USER_CLIENT | RTE_VHOST_USER_NO_RECONNECT |
                         RTE_VHOST_USER_NET_COMPLIANT_OL_FLAGS |
                         (options->supports_iommu ? RTE_VHOST_USER_IOMMU_SUPPORT : 0) |
                         (options->supports_postcopy ? RTE_VHOST_USER_POSTCOPY_SUPPORT : 0);
  // A packed ring's position is known only to the back end, and is lost with it.
  uint64_t withheld = 1ULL << VIRTIO_F_RING_PACKED;
  if (!options->offers_tso)
    withheld |= 1ULL << VIRTIO_NET_F_HOST_TSO4 | 1ULL << VIRTIO_NET_F_HOST_TSO6;
  pthread_mutex_lock(&start_lock);
  connecting_guest = guest;
  const bool is_started = rte_vhost_driver_register(path, flags) == 0 &&
                          rte_vhost_driver_disable_features(path, withheld) == 0 &&
                          rte_vhost_driver_callback_register(path, &callbacks) == 0 &&
                          rte_vhost_driver_start(path) == 0;
  pthread_mutex_unlock(&start_lock);
  return is_started;
}

void guest_unregister(struct weft_dpdk_guest* guest) {
  if (guest->library_path[0])
    rte_vhost_driver_unregister(guest->library_path);
  guest->library_path[0] = 0;
  // No callback runs any more.
  views_forget(guest);
  guest->ready_inward = guest->ready_outward = 0;
  guest->pair_count = 0;
  guest->is_remapping = false;
  guest->fault = NULL;
}

// --- Opening and closing

static void release(struct weft_dpdk_guest* guest) {
  socket_close(guest);
  for (uint32_t number = 0; number < PAIR_COUNT_MAX; number++) {
    queue_drain(&guest->queues[number]);
    close_descriptor(&guest->queues[number].poller);
  }
  close_descriptor(&guest->poller);
  close_descriptor(&guest->change_event);
  close_descriptor(&guest->wake_event);
  free(guest);
}

static struct weft_dpdk_guest* make_guest(const struct weft_dpdk_guest_request* request) {
  struct weft_dpdk_guest* guest = aligned_alloc(RTE_CACHE_LINE_SIZE, sizeof *guest);
  if (!guest)
    return NULL;
  memset(guest, 0, sizeof *guest);
  snprintf(guest->name, sizeof guest->name, "%s", request->name);
  guest->address.sun_family = AF_UNIX;
  snprintf(guest->address.sun_path, sizeof guest->address.sun_path, "%s", request->path);
  guest->options = request->options;
  guest->listener = guest->outer = guest->inner = -1;
  guest->poller = epoll_create1(EPOLL_CLOEXEC);
  guest->change_event = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  guest->wake_event = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  pthread_mutex_init(&guest->lock, NULL);
  for (uint32_t number = 0; number < PAIR_COUNT_MAX; number++) {
    guest->kicks[number] = -1;
    guest->queues[number].guest = guest;
    guest->queues[number].number = (uint16_t)number;
    guest->queues[number].poller = -1;
  }
  for (size_t ring = 0; ring < RTE_DIM(guest->calls); ring++)
    guest->calls[ring] = -1;
  return guest;
}

static bool set_up(struct weft_dpdk_guest* guest, char* sentence) {
  const char* path = guest->address.sun_path;
  uint32_t count = 0;
  for (const struct weft_dpdk_guest* other = first_guest; other; other = other->next, count++)
    if (strcmp(other->address.sun_path, path) == 0)
      return fail(sentence, "another port has the socket %s; name another path", path);
  if (count >= WEFT_DPDK_GUEST_COUNT_MAX)
    return fail(sentence, "DPDK takes %d guests, and %s is one more; memif has no such limit",
                WEFT_DPDK_GUEST_COUNT_MAX, path);
  if (guest->wake_event < 0 || !watch_edges(guest->poller, guest->change_event, EPOLLIN))
    return fail(sentence, "no descriptor is left for %s; raise LimitNOFILE", path);
  bus_errors_handle();
  return socket_open(guest, sentence);
}

struct weft_dpdk_guest* guest_open(const struct weft_dpdk_guest_request* request, int* event,
                                   char* sentence) {
  eal_begin();
  struct weft_dpdk_guest* guest = make_guest(request);
  if (!guest) {
    fail(sentence, "no memory is left for %s", request->path);
  } else if (set_up(guest, sentence)) {
    guest->next = first_guest;
    first_guest = guest;
    *event = guest->poller;
  } else {
    release(guest);
    guest = NULL;
  }
  eal_end();
  return guest;
}

void guest_close(struct weft_dpdk_guest* guest) {
  eal_begin();
  struct weft_dpdk_guest** link = &first_guest;
  while (*link != guest)
    link = &(*link)->next;
  *link = guest->next;
  release(guest);
  eal_end();
}

bool guest_prepare_worker(uint32_t worker, uint8_t* base, char* sentence) {
  if (worker >= WORKER_COUNT_MAX)
    return fail(sentence, "DPDK takes fewer than %d workers", WORKER_COUNT_MAX);
  if (chunk_pool_is_ready(worker, base))
    return true;
  eal_begin();
  const bool is_ready = chunk_pool(worker, base, SOCKET_ID_ANY) ||
                        fail(sentence, "DPDK has no memory left for a worker; raise %s",
                             eal_has_huge_pages ? "vm.nr_hugepages" : "dpdk.memory, and restart");
  eal_end();
  return is_ready;
}

// --- The link

static struct weft_dpdk_guest_link link_of(const struct weft_dpdk_guest* guest) {
  struct weft_dpdk_guest_link link = {.epoch = guest->epoch, .is_connected = guest->outer >= 0};
  if (!guest->is_running || !(guest->ready_inward & 1))
    return link;
  const uint32_t count = has_feature(guest, VIRTIO_NET_F_MQ) ? guest->pair_count : 1;
  for (uint32_t number = 0; number < count; number++) {
    const bool receives = guest->ready_outward >> number & 1;
    const bool sends = guest->ready_inward >> number & 1 && link.sending_count == number;
    link.sending_count += sends;
    if (receives || sends)
      link.queue_count = number + 1;
    link.needs_polling |= receives && guest->kicks[number] < 0;
  }
  link.takes_gso = !guest->options.is_underlay && has_feature(guest, VIRTIO_NET_F_GUEST_CSUM) &&
                   has_feature(guest, VIRTIO_NET_F_GUEST_TSO4) &&
                   has_feature(guest, VIRTIO_NET_F_GUEST_TSO6);
  return link;
}

int guest_serve(struct weft_dpdk_guest* guest, struct weft_dpdk_guest_link* link, char* sentence) {
  struct epoll_event events[4];
  epoll_wait(guest->poller, events, RTE_DIM(events), 0);
  const int milliseconds = socket_serve(guest);
  pthread_mutex_lock(&guest->lock);
  *link = link_of(guest);
  pthread_mutex_unlock(&guest->lock);
  if (link->queue_count > 0)
    guest->problem[0] = 0;
  memcpy(sentence, guest->problem, sizeof guest->problem);
  // QEMU stays connected when it finds no memory to share, and only stops its requests.
  if (guest->has_features && !guest->has_memory)
    snprintf(sentence, WEFT_DPDK_SENTENCE_LENGTH,
             "the guest has shared no memory; QEMU needs a memory backend with share=on, and "
             "libvirt <access mode='shared'/>");
  return milliseconds;
}

struct weft_dpdk_queue* guest_queue(struct weft_dpdk_guest* guest, uint32_t epoch, uint32_t number,
                                    int* descriptor, char* sentence) {
  if (number >= PAIR_COUNT_MAX || !ring_make_poller(guest, number)) {
    snprintf(sentence, WEFT_DPDK_SENTENCE_LENGTH,
             "no descriptor is left for the guest's queues; raise LimitNOFILE");
    return NULL;
  }
  struct weft_dpdk_queue* queue = &guest->queues[number];
  pthread_mutex_lock(&guest->lock);
  queue->is_underlay = guest->options.is_underlay;
  // Zero-copy reception of GSO packets requires unstaggered buffers.
  queue->stagger = has_feature(guest, VIRTIO_NET_F_HOST_TSO4) ? 0 : STAGGER;
  queue->empty_count = 0;
  atomic_store(&queue->is_admitted, guest->is_running && epoch == guest->epoch);
  pthread_mutex_unlock(&guest->lock);
  *descriptor = queue->poller;
  return queue;
}
