// SPDX-License-Identifier: Apache-2.0
//
// libweft-dpdk.so: DPDK's devices as ports of weftd, behind `struct weft_dpdk`
// (docs/internals/drivers.md).
//
//   eal.c      starts DPDK, and turns its log into sentences
//   pci.c      whether a NIC may be taken, and how it reaches memory
//   pool.c     mempools whose buffers are a worker's chunks
//   port.c     opens, starts and closes a device
//   link.c     follows its link, and a guest's queues and features
//   vhost.c    keeps the thread of vhost-user away from a port that closes
//   burst.c    the hot path: mbufs into frames and back
//   library.c  the table of functions

#pragma once

#include "weft_dpdk.h"

#include <pthread.h>
#include <rte_ethdev.h>
#include <rte_mbuf.h>
#include <stdatomic.h>

/// In `owners`: DPDK does not have the chunk.
#define NOBODY UINT16_MAX
#define WORKER_COUNT_MAX 128

/// One worker's chunks as a mempool.
struct chunk_pool {
  uint8_t* base;
  /// The same memory as a NIC addresses it.
  rte_iova_t iova;
  struct rte_mempool* mempool;
  /// By chunk: the mbuf that describes it.
  struct rte_mbuf** mbufs;
  bool is_mapped_for_vfio;
  /// Chunks that the rings of NICs may hold.
  uint32_t promised_count;
};

struct weft_dpdk_queue {
  _Alignas(RTE_CACHE_LINE_SIZE) atomic_bool is_admitted;
  bool is_underlay, is_nic;
  /// Whether the last burst had GSO packets.
  bool was_large;
  uint16_t port_id, number;
  /// Of `received`, those from `next` to `count` are not handed over yet.
  uint16_t next, count;
  /// A chunk's buffer begins (its number & this) cache lines further on.
  uint32_t stagger;
  /// Null if frames are copied.
  struct chunk_pool* chunk_pool;
  struct rte_mempool* mempool;
  /// Chunks for the ring's first filling, which `start` does beside the worker.
  uint32_t *loan, loan_count, loan_wanted;
  /// As at `enter`.
  const uint16_t* owners;
  uint16_t slot;
  struct rte_mbuf* received[WEFT_DPDK_BATCH];
  /// Frames that `drain` has forgotten.
  atomic_uint_fast64_t drained_count;
};

struct weft_dpdk_port {
  uint16_t id;
  char name[RTE_ETH_NAME_MAX_LEN];
  /// The socket that vhost-user listens at, or empty.
  char listening_path[108];
  struct rte_eth_dev_info info;
  bool is_pci, is_vhost, is_underlay, is_started;
  /// Workers whose chunks are mapped for this device alone.
  uint32_t mapped_count;
  uint32_t frame_length_max;
  uint64_t mac;
  /// Descriptors of each ring.
  uint16_t ring_length;
  /// What it has added to the `promised_count` of each of its pools.
  uint32_t promised_count;
  /// DPDK's own buffers, if frames are copied.
  struct rte_mempool* copy_pool;
  uint32_t queue_count;
  struct weft_dpdk_queue* queues;
  /// DPDK lets one thread at a time control a device.
  pthread_mutex_t control_lock;

  // Under `link_lock`, as the thread of vhost-user changes them.
  pthread_mutex_t link_lock;
  uint32_t epoch;
  bool needs_reset;
  /// A bit for each queue at which the guest receives.
  uint64_t guest_queues;
  int event;
};

// --- eal.c

/// As DPDK was started; the pointers are null.
extern struct weft_dpdk_options eal_options;
extern bool eal_has_pci, eal_has_huge_pages;

bool eal_initialise(const struct weft_dpdk_options*, char* sentence);
/// Waits until nobody else opens or closes a port, and keeps DPDK's complaints until `eal_end`.
void eal_begin(void);
void eal_end(void);
/// Writes a sentence, and behind it what DPDK has complained of since `eal_begin`. Returns false.
__attribute__((format(printf, 2, 3))) bool fail(char* sentence, const char* format, ...);

// --- pci.c

/// What gives a process a NIC.
enum pci_access { pci_unusable, pci_vfio, pci_physical_addresses, pci_bifurcated };

bool is_pci_address(const char* name);
/// With a sentence if it is unusable, as it is if the host has it in use.
enum pci_access pci_access(const char* address, char* sentence);

// --- pool.c

/// What the pools take from and give to during a worker's call.
struct lease {
  struct weft_dpdk_chunks* chunks;
  uint32_t stagger;
  /// Free chunks that have to remain.
  uint32_t floor;
};

/// Staggered buffers do not all share one set of the first-level cache.
#define STAGGER 15

// Initial-exec, or a worker's first access would allocate.
extern __thread struct lease lease __attribute__((tls_model("initial-exec")));
/// The port whose loans the pools take from on this thread.
extern __thread struct weft_dpdk_port* starting_port;

/// The pool of a worker, made on first use; null if that fails. Between `eal_begin` and `eal_end`.
struct chunk_pool* chunk_pool(uint32_t worker, uint8_t* base, int node);
/// Makes the mbufs that a stopped device has not given back fit for use.
void chunk_pool_tidy(const struct weft_dpdk_queue*);
/// The bytes of a worker's memory.
size_t chunk_pool_length(void);

// --- vhost.c; between `eal_begin` and `eal_end`

/// Waits until the thread of vhost-user stands still, 2 s at most. `vhost_resume` has to follow.
void vhost_pause(void);
void vhost_resume(void);

// --- port.c, link.c and burst.c: as in `struct weft_dpdk`

struct weft_dpdk_port* port_open(const struct weft_dpdk_request*, struct weft_dpdk_device*,
                                 char* sentence);
bool port_start(struct weft_dpdk_port*, char* sentence);
bool port_reset(struct weft_dpdk_port*, char* sentence);
void port_losses(struct weft_dpdk_port*, struct weft_dpdk_losses*);
void port_close(struct weft_dpdk_port*);

/// Begins and ends to hear of a guest's coming and going, and of a NIC's reset.
void link_watch(struct weft_dpdk_port*);
void link_unwatch(struct weft_dpdk_port*);
void link_read(struct weft_dpdk_port*, struct weft_dpdk_link*);
void link_admit(struct weft_dpdk_port*, uint32_t epoch, bool is_admitted);

void queue_enter(struct weft_dpdk_queue*, struct weft_dpdk_chunks*);
void queue_drain(struct weft_dpdk_queue*);
uint32_t queue_receive(struct weft_dpdk_queue*, struct weft_dpdk_chunks*, struct weft_dpdk_frame*,
                       struct weft_dpdk_offload*, struct weft_dpdk_receipt*);
int queue_send(struct weft_dpdk_queue*, struct weft_dpdk_chunks*, const struct weft_dpdk_frame*,
               uint32_t count);
int queue_send_pieces(struct weft_dpdk_queue*, struct weft_dpdk_chunks*,
                      const struct weft_dpdk_frame*, uint32_t count,
                      const struct weft_dpdk_offload*);
