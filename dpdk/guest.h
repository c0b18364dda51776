// SPDX-License-Identifier: Apache-2.0
//
// A vhost-user port, served by DPDK's vhost library. Three kinds of threads share a guest:
//
//     the port's thread      guest_socket.c    owns the socket, and relays messages to the library
//                            guest_requests.c  checks each request on its way
//     the library's thread   guest.c           reports which rings are ready
//                            guest_views.c     reports where the rings are mapped
//     the workers            guest_rings.c     move frames, and sleep on the guest's kicks
//                            guest_plain.c     copy plain packets without the library

#pragma once

#include "library.h"

#include <rte_vhost.h>
#include <sys/un.h>

#define PAIR_COUNT_MAX 64
/// The most descriptors in one message: those of a memory table.
#define MESSAGE_DESCRIPTORS_MAX 8

/// Requests of QEMU's "Vhost-user Protocol".
enum request {
  request_set_features = 2,
  request_reset_owner = 4,
  request_set_mem_table = 5,
  request_set_vring_num = 8,
  request_set_vring_addr = 9,
  request_set_vring_base = 10,
  request_get_vring_base = 11,
  request_set_vring_kick = 12,
  request_set_vring_call = 13,
  request_set_vring_err = 14,
  request_get_protocol_features = 15,
  request_get_queue_num = 17,
  request_set_vring_enable = 18,
  request_postcopy_listen = 29,
  request_reset_device = 34,
  request_set_status = 39,
  request_get_status = 40,
};

/// A message on its way between the guest and the library.
struct message {
  struct {
    uint32_t request, flags, size;
    uint8_t payload[1024];
  } bytes;
  /// The number of bytes read so far.
  size_t length;
  int descriptors[MESSAGE_DESCRIPTORS_MAX];
  uint32_t descriptor_count;
  bool is_checked;
};

/// What the guest's requests have said about a ring.
struct ring {
  /// The number of entries, or 0 while the ring is stopped.
  uint32_t size;
  bool has_address;
};

/// Where a split ring is mapped. All zero if only the library may use the ring.
struct ring_view {
  const struct vring_desc* descriptors;
  const struct vring_avail* available;
  struct vring_used* used;
  uint16_t mask;
};

struct weft_dpdk_guest {
  char name[RTE_ETH_NAME_MAX_LEN];
  struct sockaddr_un address;
  struct weft_dpdk_guest_options options;
  /// The next open guest.
  struct weft_dpdk_guest* next;
  /// An epoll descriptor for the port's thread, with the sockets and `change_event`.
  int poller;
  /// Eventfds for the port's thread and for the workers. Both are edge-triggered and never read.
  int change_event, wake_event;

  // Only the port's thread uses the following fields. Unused descriptors are -1.
  int listener;
  /// The inode of the listener's file, which another daemon may have replaced.
  ino_t listener_inode;
  /// The connections to the guest and to the library.
  int outer, inner;
  /// The name under which the library knows the connection, or empty.
  char library_path[sizeof(struct sockaddr_un)];
  struct message request, reply;
  uint32_t last_request;
  /// Whether the guest's driver has set its features, and whether a memory table has followed.
  bool has_features, has_memory;
  /// Whether the library has sent its addresses for post-copy, and waits for the guest's answer.
  bool awaits_acknowledgement;
  struct ring rings[2 * PAIR_COUNT_MAX];
  /// The kick descriptor of each queue.
  int kicks[PAIR_COUNT_MAX];
  /// When a client dials next, and the pause after that; in milliseconds.
  uint64_t dial_time, dial_pause;
  /// Why the last connection failed, until a guest runs again.
  char problem[WEFT_DPDK_SENTENCE_LENGTH];

  /// Why the guest must be disconnected, or NULL. Set by workers and by the SIGBUS handler.
  const char* _Atomic fault;
  /// The call descriptor of each ring, or -1. A number stays open until the connection has ended.
  atomic_int calls[2 * PAIR_COUNT_MAX];
  /// Whether the library has yet to map a memory table. Workers and further requests wait, because
  /// after a failure the library would follow its pointers into the memory that it has unmapped.
  atomic_bool is_remapping;
  /// The library's ID of the connection.
  int vid;

  /// Changes with each request. While it is 0, the library's thread may change the following
  /// fields, and workers must not read them.
  _Atomic uint64_t view_generation;
  uint64_t last_generation;
  /// Whether the header of a packet from the guest can ask for an offload.
  bool has_offloads;
  struct rte_vhost_memory* memory;
  struct ring_view views[2 * PAIR_COUNT_MAX];

  // Protects the following fields, which the library's thread modifies.
  pthread_mutex_t lock;
  /// Changes whenever the guest's driver starts or stops.
  uint32_t epoch;
  bool is_running;
  uint64_t features;
  /// Bitmasks of the queues whose ring is ready, for frames to the guest and from it.
  uint64_t ready_inward, ready_outward;
  /// The number of queues for which the library has allocated both rings.
  uint32_t pair_count;

  struct weft_dpdk_queue queues[PAIR_COUNT_MAX];
};

/// The guest whose memory this thread may touch.
extern __thread struct weft_dpdk_guest* touched_guest __attribute__((tls_model("initial-exec")));

// --- guest.c

/// Lets the library connect to the listening socket at `library_path`. Returns false on failure.
bool guest_register(struct weft_dpdk_guest*);
/// Ends the library's connection, and returns once no worker uses the rings.
void guest_unregister(struct weft_dpdk_guest*);
/// Returns once each worker has left the rings. The library must not hold their locks.
void guest_await_workers(const struct weft_dpdk_guest*);
/// Adds a descriptor to an epoll descriptor, edge-triggered. Returns false on failure.
bool watch_edges(int poller, int descriptor, uint32_t events);
/// Closes a descriptor unless it is -1, and sets it to -1.
void close_descriptor(int* descriptor);

// --- guest_socket.c

/// Listens at the socket, unless the port is a client. Returns false on failure.
bool socket_open(struct weft_dpdk_guest*, char* sentence);
/// Connects, relays and disconnects. Returns the milliseconds until the next call is due, or -1.
int socket_serve(struct weft_dpdk_guest*);
void socket_close(struct weft_dpdk_guest*);

// --- guest_requests.c

/// Whether the guest's complete `request` has to wait until the library has mapped the memory.
bool request_must_wait(const struct weft_dpdk_guest*);
/// Returns why the guest's complete `request` is unacceptable, or NULL.
const char* request_check(struct weft_dpdk_guest*);
/// Adapts the library's `reply` to the port's limits. Returns why the guest cannot stay, or NULL.
const char* reply_check(struct weft_dpdk_guest*);
/// Forgets the rings of a connection that has ended.
void requests_forget(struct weft_dpdk_guest*);
/// Closes the call descriptors. No worker may be using the rings.
void calls_close(struct weft_dpdk_guest*);

// --- guest_views.c

/// Returns once no worker uses the rings outside of the library, which may then unmap them.
void views_will_handle(struct weft_dpdk_guest*, uint32_t request);
/// Lets workers use the rings again, after a request that has succeeded.
void views_did_handle(struct weft_dpdk_guest*, uint32_t request);
/// Forgets the memory of a connection that has ended.
void views_forget(struct weft_dpdk_guest*);

// --- guest_plain.c

/// As `guest_receive_plain` and `guest_send_plain`, for a ring whose queue's use is `use_direct`.
/// Neither interrupts the guest.
uint32_t plain_receive(const struct weft_dpdk_guest*, uint16_t ring, struct weft_dpdk_chunks*,
                       struct weft_dpdk_frame* frames, uint64_t* bytes);
uint32_t plain_send(const struct weft_dpdk_guest*, uint16_t ring, struct weft_dpdk_chunks*,
                    const struct weft_dpdk_frame* frames, uint32_t count);

// --- guest_rings.c

/// Creates the descriptor on which the queue's worker sleeps, unless it exists.
bool ring_make_poller(struct weft_dpdk_guest*, uint32_t number);
/// The library's callback, on a worker, for a ring whose guest has asked for an interrupt.
void ring_needs_interrupt(int vid);
/// Has the port's thread disconnect the guest. Safe in a signal handler.
void ring_report_fault(struct weft_dpdk_guest*, const char* fault);
