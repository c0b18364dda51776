// SPDX-License-Identifier: Apache-2.0
//
// The hot path of a guest: a worker's calls into the vhost library.
//
// Each queue has an epoll descriptor that holds the guest's kick descriptor and the port's
// `wake_event`. Both are edge-triggered, so the worker never reads a descriptor of the guest, which
// could block, and the guest can replace the kick descriptor while the worker sleeps.

#include "cmemif.h"
#include "guest.h"

#include <rte_cycles.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <unistd.h>

/// The most packets that the library moves in one call.
#define LIBRARY_BURST 32
/// The number of empty polls between two checks for a ring that is stuck.
#define POLLS_PER_CHECK 1024

__thread struct weft_dpdk_guest* touched_guest __attribute__((tls_model("initial-exec")));
/// Whether the ring that this worker is using needs an interrupt.
static __thread bool is_interrupt_due __attribute__((tls_model("initial-exec")));

static inline uint16_t inward_ring(const struct weft_dpdk_queue* queue) {
  return (uint16_t)(2 * queue->number);
}

static inline uint16_t outward_ring(const struct weft_dpdk_queue* queue) {
  return (uint16_t)(2 * queue->number + 1);
}

static inline void end_use(struct weft_dpdk_queue* queue) {
  touched_guest = NULL;
  atomic_store_explicit(&queue->use, use_none, memory_order_release);
}

/// Keeps the library from freeing the rings until `end_use`. Returns false if they are gone.
static inline bool begin_use(struct weft_dpdk_queue* queue, enum ring_use use) {
  atomic_store(&queue->use, use);
  touched_guest = queue->guest;
  if (likely(atomic_load(&queue->is_admitted) && !queue->guest->is_remapping))
    return true;
  end_use(queue);
  return false;
}

// --- Faults

void ring_report_fault(struct weft_dpdk_guest* guest, const char* fault) {
  const char* none = NULL;
  if (atomic_compare_exchange_strong(&guest->fault, &none, fault))
    eventfd_write(guest->change_event, 1);
}

bool guest_replace_page(uintptr_t address) {
  struct weft_dpdk_guest* guest = touched_guest;
  if (!guest)
    return false;
  // A mapping of huge pages can only be split between two of them, so try each size.
  for (uintptr_t size = (uintptr_t)getpagesize(); size <= 1UL << 34; size *= 2) {
    if (mmap((void*)(address & -size), size, PROT_READ | PROT_WRITE,
             MAP_FIXED | MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0) != MAP_FAILED) {
      for (uint32_t number = 0; number < PAIR_COUNT_MAX; number++)
        atomic_store(&guest->queues[number].is_admitted, false);
      ring_report_fault(guest, "a page of its shared memory is missing");
      return true;
    }
    if (errno != EINVAL)
      break;
  }
  return false;
}

/// Reports a ring whose packets the library has refused for a second, which is longer than an IOMMU
/// takes. The library retries an invalid descriptor for ever, which would keep the worker awake.
static __rte_noinline void check_progress(struct weft_dpdk_queue* queue) {
  const uint64_t now = rte_get_timer_cycles();
  const bool is_stuck = lease.chunks->free_count >= WEFT_DPDK_BATCH &&
                        rte_vhost_rx_queue_count(queue->guest->vid, outward_ring(queue)) > 0;
  if (!is_stuck)
    queue->empty_count = 0;
  else if (queue->empty_count == POLLS_PER_CHECK)
    queue->stuck_since = now;
  else if (now - queue->stuck_since > rte_get_timer_hz())
    ring_report_fault(queue->guest, "its ring has an invalid descriptor");
}

// --- Frames

void ring_needs_interrupt(int vid) { is_interrupt_due = true; }

/// Signals a ring's call descriptor without blocking. Must precede `end_use`.
static __rte_noinline void interrupt(const struct weft_dpdk_queue* queue, uint16_t ring) {
  is_interrupt_due = false;
  const int descriptor = queue->guest->calls[ring];
  if (descriptor >= 0)
    cmemif_interrupt(descriptor);
}

uint16_t guest_receive(struct weft_dpdk_queue* queue, uint16_t count) {
  if (unlikely(!begin_use(queue, use_calling)))
    return 0;
  const uint64_t generation = queue->guest->view_generation;
  uint16_t done = 0, moved;
  do {
    moved = rte_vhost_dequeue_burst(queue->guest->vid, outward_ring(queue), queue->mempool,
                                    queue->received + done, RTE_MIN(count - done, LIBRARY_BURST));
    done += moved;
  } while (moved == LIBRARY_BURST && done < count);
  if (is_interrupt_due)
    interrupt(queue, outward_ring(queue));
  if (done > 0) {
    queue->empty_count = 0;
    queue->outward_generation = generation;
  } else if (unlikely(++queue->empty_count % POLLS_PER_CHECK == 0)) {
    check_progress(queue);
  }
  end_use(queue);
  return done;
}

uint16_t guest_send(struct weft_dpdk_queue* queue, struct rte_mbuf** mbufs, uint16_t count) {
  if (unlikely(!begin_use(queue, use_calling)))
    return 0;
  const uint64_t generation = queue->guest->view_generation;
  uint16_t done = 0, moved;
  do {
    moved = rte_vhost_enqueue_burst(queue->guest->vid, inward_ring(queue), mbufs + done,
                                    RTE_MIN(count - done, LIBRARY_BURST));
    done += moved;
  } while (moved == LIBRARY_BURST && done < count);
  if (is_interrupt_due)
    interrupt(queue, inward_ring(queue));
  if (done > 0)
    queue->inward_generation = generation;
  end_use(queue);
  rte_pktmbuf_free_bulk(mbufs, done);
  return done;
}

/// As `begin_use`, if the guest has made no request since the library moved a packet in
/// `generation`.
static inline bool begin_direct_use(struct weft_dpdk_queue* queue, uint64_t generation) {
  if (generation == 0 || !begin_use(queue, use_direct))
    return false;
  if (likely(queue->guest->view_generation == generation))
    return true;
  end_use(queue);
  return false;
}

/// Interrupts the guest if it asks for that after `count` packets. Returns `count`.
static inline uint32_t end_direct_use(struct weft_dpdk_queue* queue, uint16_t ring,
                                      uint32_t count) {
  if (count > 0) {
    // The library's thread may hold the ring's lock while it waits for the direct use to end.
    atomic_store_explicit(&queue->use, use_calling, memory_order_release);
    rte_vhost_vring_call(queue->guest->vid, ring);
    if (is_interrupt_due)
      interrupt(queue, ring);
  }
  end_use(queue);
  return count;
}

uint32_t guest_receive_plain(struct weft_dpdk_queue* queue, struct weft_dpdk_chunks* chunks,
                             struct weft_dpdk_frame* frames, uint64_t* bytes) {
  if (!begin_direct_use(queue, queue->outward_generation))
    return 0;
  const uint16_t ring = outward_ring(queue);
  const uint32_t count = plain_receive(queue->guest, ring, chunks, frames, bytes);
  if (count > 0)
    queue->empty_count = 0;
  return end_direct_use(queue, ring, count);
}

uint32_t guest_send_plain(struct weft_dpdk_queue* queue, struct weft_dpdk_chunks* chunks,
                          const struct weft_dpdk_frame* frames, uint32_t count) {
  if (!begin_direct_use(queue, queue->inward_generation))
    return 0;
  const uint16_t ring = inward_ring(queue);
  return end_direct_use(queue, ring, plain_send(queue->guest, ring, chunks, frames, count));
}

// --- Sleeping

bool ring_make_poller(struct weft_dpdk_guest* guest, uint32_t number) {
  int* poller = &guest->queues[number].poller;
  if (*poller >= 0)
    return true;
  *poller = epoll_create1(EPOLL_CLOEXEC);
  if (!watch_edges(*poller, guest->wake_event, EPOLLIN))
    close_descriptor(poller);
  return *poller >= 0;
}

void guest_enter(struct weft_dpdk_queue* queue, const struct weft_dpdk_chunks* chunks) {
  queue->chunk_pool = chunk_pool_at(chunks->base);
  if (!queue->chunk_pool) {
    atomic_store(&queue->is_admitted, false);
    return ring_report_fault(queue->guest, "its worker has no pool of mbufs");
  }
  queue->mempool = queue->chunk_pool->mempool;
  if (!begin_use(queue, use_calling))
    return;
  // A worker never waits for buffers, so it needs no kicks for the other direction.
  rte_vhost_enable_guest_notification(queue->guest->vid, inward_ring(queue), false);
  rte_vhost_enable_guest_notification(queue->guest->vid, outward_ring(queue), false);
  end_use(queue);
}

void queue_ask_for_kicks(struct weft_dpdk_queue* queue, bool wants_kicks) {
  if (!queue->guest || !begin_use(queue, use_calling))
    return;
  rte_vhost_enable_guest_notification(queue->guest->vid, outward_ring(queue), wants_kicks);
  end_use(queue);
  // The guest offers a packet and then reads the request; `queue_is_quiet` reads the offers next.
  atomic_thread_fence(memory_order_seq_cst);
}

void queue_clear_kicks(struct weft_dpdk_queue* queue) {
  struct epoll_event events[2];
  if (queue->guest)
    epoll_wait(queue->poller, events, RTE_DIM(events), 0);
}

bool queue_is_quiet(struct weft_dpdk_queue* queue) {
  if (!queue->guest || !begin_use(queue, use_calling))
    return true;
  const bool is_quiet = queue->next == queue->count &&
                        rte_vhost_rx_queue_count(queue->guest->vid, outward_ring(queue)) == 0;
  end_use(queue);
  return is_quiet;
}
