// SPDX-License-Identifier: Apache-2.0
//
// Checks what the vhost library does not: that a ring has a size while it is used, and that one
// guest cannot take the memory of all. Also keeps the rings' kick and call descriptors.

#include "cmemif.h"
#include "guest.h"

#include <fcntl.h>
#include <string.h>
#include <sys/epoll.h>
#include <unistd.h>

/// The most entries in all rings of a guest: QEMU's largest rings for every queue. An entry takes
/// 40 bytes of DPDK's memory.
#define ENTRIES_MAX (2 * PAIR_COUNT_MAX * 1024)
#define RING_SIZE_MAX 32768
/// The protocol feature for adding and removing single regions of memory.
#define PROTOCOL_MEMORY_SLOTS 15

static uint32_t word_at(const struct message* message, size_t index) {
  uint32_t word;
  memcpy(&word, message->bytes.payload + index * sizeof word, sizeof word);
  return word;
}

static const char* set_size(struct weft_dpdk_guest* guest, struct ring* ring, uint32_t size) {
  if (!rte_is_power_of_2(size) || size > RING_SIZE_MAX)
    return "gives a ring a size that is not a power of two up to 32768";
  if (ring->has_address && size != ring->size)
    return "changes the size of a running ring";
  ring->size = size;
  uint32_t total = 0;
  for (size_t index = 0; index < RTE_DIM(guest->rings); index++)
    total += guest->rings[index].size;
  return total > ENTRIES_MAX ? "makes its rings longer than 131072 entries in all" : NULL;
}

static void forget_kick(struct weft_dpdk_guest* guest, uint32_t number) {
  // Closing would not remove the entry, because the guest shares the file.
  if (guest->kicks[number] >= 0)
    epoll_ctl(guest->queues[number].poller, EPOLL_CTL_DEL, guest->kicks[number], NULL);
  close_descriptor(&guest->kicks[number]);
}

/// Lets the request's descriptor wake the queue's worker. Without one, the worker has to poll.
static const char* set_kick(struct weft_dpdk_guest* guest, uint32_t number) {
  forget_kick(guest, number);
  if (guest->request.descriptor_count == 0)
    return NULL;
  guest->kicks[number] = fcntl(guest->request.descriptors[0], F_DUPFD_CLOEXEC, 0);
  const bool is_watched = guest->kicks[number] >= 0 && ring_make_poller(guest, number) &&
                          watch_edges(guest->queues[number].poller, guest->kicks[number], EPOLLIN);
  return is_watched ? NULL : "has a descriptor that weftd cannot watch; raise LimitNOFILE";
}

/// Keeps the request's descriptor for `interrupt`, and gives the library /dev/null in its place.
/// The library uses write(2), which the guest can block by filling its eventfd.
static const char* set_call(struct weft_dpdk_guest* guest, uint32_t ring) {
  static const char shortage[] = "has a descriptor that weftd cannot keep; raise LimitNOFILE";
  if (guest->request.descriptor_count == 0)
    return NULL;
  int* passed = &guest->request.descriptors[0];
  // A worker may be using the number, so replace its file in one step.
  const int known = guest->calls[ring];
  const int kept = known < 0 ? fcntl(*passed, F_DUPFD_CLOEXEC, 0) : dup3(*passed, known, O_CLOEXEC);
  if (kept < 0)
    return shortage;
  guest->calls[ring] = kept;
  close_descriptor(passed);
  *passed = open("/dev/null", O_WRONLY | O_CLOEXEC);
  return *passed < 0 ? shortage : NULL;
}

static const char* check_ring_request(struct weft_dpdk_guest* guest, bool takes_descriptor) {
  const struct message* message = &guest->request;
  const uint32_t request = message->bytes.request;
  if (message->bytes.size < (request == request_set_vring_addr ? 40 : 8))
    return "is too short";
  const uint32_t index = word_at(message, 0) & (takes_descriptor ? UINT8_MAX : UINT32_MAX);
  if (index >= RTE_DIM(guest->rings))
    return "names a ring beyond 64 queue pairs";
  if (message->descriptor_count > takes_descriptor)
    return "has too many descriptors";
  if (message->descriptor_count > 0 && !cmemif_adopt_event(message->descriptors[0]))
    return "has a descriptor that is not an eventfd";
  struct ring* ring = &guest->rings[index];
  switch (request) {
  case request_set_vring_num:
    return set_size(guest, ring, word_at(message, 1));
  case request_set_vring_addr:
    ring->has_address = true;
    return ring->size == 0 ? "gives an address to a ring without a size" : NULL;
  case request_get_vring_base:
    *ring = (struct ring){0};
    return NULL;
  case request_set_vring_kick:
    return index % 2 ? set_kick(guest, index / 2) : NULL;
  case request_set_vring_call:
    return set_call(guest, index);
  default:
    return NULL;
  }
}

bool request_must_wait(const struct weft_dpdk_guest* guest) {
  return guest->is_remapping && !guest->request.is_checked && !guest->awaits_acknowledgement;
}

const char* request_check(struct weft_dpdk_guest* guest) {
  if (guest->awaits_acknowledgement) {
    guest->awaits_acknowledgement = false;
    const bool is_one = guest->request.bytes.request == request_set_mem_table;
    return is_one ? NULL : "does not acknowledge the addresses for post-copy";
  }
  switch (guest->request.bytes.request) {
  case request_set_features:
    guest->has_features = true;
    return NULL;
  case request_set_mem_table:
    guest->has_memory |= guest->request.descriptor_count > 0;
    guest->is_remapping = true;
    guest_await_workers(guest);
    return NULL;
  case request_postcopy_listen:
    // The library would obey, and later wait for the guest on the thread that serves all guests.
    return guest->options.supports_postcopy ? NULL : "needs the option postcopy-support=1";
  case request_reset_owner:
    requests_forget(guest);
    return NULL;
  case request_set_vring_num:
  case request_set_vring_addr:
  case request_set_vring_base:
  case request_get_vring_base:
  case request_set_vring_enable:
    return check_ring_request(guest, false);
  case request_set_vring_kick:
  case request_set_vring_call:
  case request_set_vring_err:
    return check_ring_request(guest, true);
  default:
    return NULL;
  }
}

const char* reply_check(struct weft_dpdk_guest* guest) {
  struct message* reply = &guest->reply;
  uint64_t value;
  if (reply->bytes.size != sizeof value) {
    guest->awaits_acknowledgement |= reply->bytes.request == request_set_mem_table;
    return NULL;
  }
  memcpy(&value, reply->bytes.payload, sizeof value);
  if (reply->bytes.request == request_set_mem_table && value != 0)
    return "DPDK cannot map its memory; see the log of weftd";
  if (reply->bytes.request == request_get_queue_num)
    value = PAIR_COUNT_MAX;
  // The port follows a guest's memory only by whole tables.
  if (reply->bytes.request == request_get_protocol_features)
    value &= ~(1ULL << PROTOCOL_MEMORY_SLOTS);
  memcpy(reply->bytes.payload, &value, sizeof value);
  return NULL;
}

void requests_forget(struct weft_dpdk_guest* guest) {
  guest->has_features = false;
  guest->has_memory = false;
  memset(guest->rings, 0, sizeof guest->rings);
  for (uint32_t number = 0; number < PAIR_COUNT_MAX; number++)
    forget_kick(guest, number);
}

void calls_close(struct weft_dpdk_guest* guest) {
  for (size_t ring = 0; ring < RTE_DIM(guest->calls); ring++)
    close_descriptor(&(int){atomic_exchange(&guest->calls[ring], -1)});
}
