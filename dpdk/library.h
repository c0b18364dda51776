// SPDX-License-Identifier: Apache-2.0
//
// libweft-dpdk.so: DPDK devices as weftd ports, exported through `struct weft_dpdk`
// (docs/internals/drivers.md).
//
//     eal.c      EAL initialisation, driver timers and error messages
//     pci.c      NIC availability and DMA mode
//     bars.c     register accesses to a NIC that was removed
//     pool.c     mempools backed by a worker's chunks
//     port.c     opening, starting, resetting and closing devices
//     bond.c     several devices as one port, with active-backup or LACP
//     link.c     link state, resets and removals
//     guest*.c   vhost-user ports (guest.h)
//     burst.c    the hot path: conversion between mbufs and frames
//     library.c  the function table

#pragma once

#include "weft_dpdk.h"

#include <pthread.h>
#include <rte_ethdev.h>
#include <rte_mbuf.h>
#include <stdatomic.h>

/// The `owners` value of a chunk that DPDK does not own.
#define NOBODY UINT16_MAX
#define WORKER_COUNT_MAX 128

/// How user space can access a NIC.
enum pci_access { pci_unusable, pci_vfio, pci_physical_addresses, pci_bifurcated };

/// One worker's chunks as a mempool.
struct chunk_pool {
  uint8_t* base;
  /// The DMA address of `base`.
  rte_iova_t iova;
  struct rte_mempool* mempool;
  /// The mbuf of each chunk.
  struct rte_mbuf** mbufs;
  bool is_mapped_for_vfio;
  /// The number of chunks reserved for NIC rings.
  uint32_t promised_count;
};

/// What a worker is doing with a guest's rings.
enum __attribute__((packed)) ring_use {
  use_none,
  /// Accesses the rings without the vhost library's locks, and waits for nothing.
  use_direct,
  /// Is within a call into the vhost library.
  use_calling,
};

struct weft_dpdk_queue {
  _Alignas(RTE_CACHE_LINE_SIZE) atomic_bool is_admitted;
  _Atomic enum ring_use use;
  bool is_underlay, is_nic;
  /// Whether the last burst had GSO packets.
  bool was_large;
  uint16_t port_id, number;
  /// The range of `received` not yet delivered to the worker.
  uint16_t next, count;
  /// Each buffer is offset by `chunk & stagger` cache lines.
  uint32_t stagger;
  /// The number of consecutive polls in which a guest's ring gave no packet.
  uint32_t empty_count;
  /// For each of a guest's two rings, the `view_generation` in which the vhost library has moved a
  /// packet, and has thereby found the ring enabled and valid.
  uint64_t inward_generation, outward_generation;
  /// Null for the queue of an Ethernet device.
  struct weft_dpdk_guest* guest;
  /// Null if frames are copied.
  struct chunk_pool* chunk_pool;
  struct rte_mempool* mempool;
  /// Chunks reserved for the initial RX ring fill, which `start` performs off the worker thread.
  uint32_t *loan, loan_count, loan_wanted;
  /// Saved from `weft_dpdk_chunks` by `enter`.
  const uint16_t* owners;
  uint16_t slot;
  struct rte_mbuf* received[WEFT_DPDK_BATCH];
  /// Frames discarded by `drain`.
  atomic_uint_fast64_t drained_count;
  /// The frames that `queue_leave` has discarded, which the next `queue_drain` includes.
  uint32_t unreported_count;
  /// The epoll descriptor that a guest's kicks make readable, or -1.
  int poller;
  /// The timer cycle count at which a guest's ring was first seen to be stuck.
  uint64_t stuck_since;
};

struct weft_dpdk_port {
  /// Valid only while `info.device` is set. A reopened device may get another ID.
  uint16_t id;
  char name[RTE_ETH_NAME_MAX_LEN];
  char* devargs;
  enum pci_access access;
  /// The NIC's `pci_binding` when it was probed.
  uint64_t binding;
  /// The driver that the queues and buffers were planned for.
  const char* driver_name;
  struct rte_eth_dev_info info;
  bool is_pci, is_underlay, is_started;
  /// The number of workers whose chunks have a DMA mapping specific to this device.
  uint32_t mapped_count;
  uint32_t frame_length_max;
  uint64_t mac;
  /// Descriptors of each ring.
  uint16_t rx_ring_length, tx_ring_length;
  /// This port's contribution to each pool's `promised_count`.
  uint32_t promised_count;
  /// DPDK's own buffers, if frames are copied.
  struct rte_mempool* copy_pool;
  uint32_t queue_count;
  struct weft_dpdk_queue* queues;
  /// The totals as last read, and their values when the device was last closed.
  struct weft_dpdk_losses losses, earlier_losses;
  /// The timer cycle count before which reopening is not retried, and why it last failed.
  uint64_t reopen_time;
  char reopen_failure[WEFT_DPDK_SENTENCE_LENGTH];
  /// Null unless the port is a bond.
  struct bond* bond;
  /// Serialises DPDK control calls, which are not thread-safe.
  pthread_mutex_t control_lock;

  // Protects the following fields, which DPDK's threads modify.
  pthread_mutex_t link_lock;
  uint32_t epoch;
  bool needs_reset, is_removed;
  int event;
};

// --- eal.c

/// The options that DPDK was started with, with pointers cleared.
extern struct weft_dpdk_options eal_options;
extern bool eal_has_pci, eal_has_huge_pages;

bool eal_initialise(const struct weft_dpdk_options*, char* sentence);
uint32_t eal_read_log(char* text, uint32_t size);
/// Takes the global port setup lock and collects DPDK's error log until `eal_end`.
void eal_begin(void);
void eal_end(void);
/// Formats an error message and appends DPDK's errors since `eal_begin`. Returns false.
__attribute__((format(printf, 2, 3))) bool fail(char* sentence, const char* format, ...);

// --- pci.c

bool is_pci_address(const char* name);
/// Checks a NIC's driver binding. Writes an error message if it is unusable or in use by the host.
enum pci_access pci_access(const char* address, char* sentence);
/// Identifies a NIC's binding to its kernel driver, or returns 0 if there is none. The value
/// changes as soon as the kernel begins to remove or unbind the NIC.
uint64_t pci_binding(const char* address);

// --- bars.c; between `eal_begin` and `eal_end`

/// Makes accesses to a probed NIC's registers harmless after its removal, until `bars_unwatch`.
void bars_watch(const struct weft_dpdk_port*);
void bars_unwatch(const struct weft_dpdk_port*);
/// Installs the SIGBUS handler, once.
void bus_errors_handle(void);

// --- bond.c; all but `bond_halt`, `bond_member` and `bond_losses` require `eal_begin`

/// Creates the bonding device with the members that can be opened, and describes it in `port`.
bool bond_open(struct weft_dpdk_port*, const struct weft_dpdk_request*, char* sentence);
/// Returns one of the members that the bond was opened with.
const struct weft_dpdk_port* bond_model(const struct weft_dpdk_port*);
/// Returns the number of members, including missing ones.
uint32_t bond_size(const struct weft_dpdk_port*);
/// Prepares a configured bond for `rte_eth_dev_start`.
bool bond_prepare(struct weft_dpdk_port*, char* sentence);
/// Begins to follow the members of a started bond, until `bond_halt`.
bool bond_watch(struct weft_dpdk_port*, char* sentence);
void bond_halt(struct weft_dpdk_port*);
/// Closes the members and the bonding device, which must be stopped.
void bond_close(struct weft_dpdk_port*);
enum weft_dpdk_member_state bond_member(struct weft_dpdk_port*, uint32_t number, char* sentence);
void bond_losses(struct weft_dpdk_port*, struct weft_dpdk_losses*);

// --- port.c, for the members of a bond; between `eal_begin` and `eal_end`

/// Checks that the device in `name` and `devargs` is available, and probes it.
bool device_open(struct weft_dpdk_port*, char* sentence);
/// Closes the device and returns it to the kernel. The port keeps its queues.
void device_close(struct weft_dpdk_port*);
/// Returns the number of queue pairs that the workers can use.
uint32_t device_queue_count(const struct weft_dpdk_port*);
/// MAC addresses have their first byte most significant.
uint64_t device_mac(const struct weft_dpdk_port*);
struct rte_ether_addr ether_address(uint64_t mac);

// --- pool.c

/// The free list that chunk pools use during a worker's call into DPDK.
struct lease {
  struct weft_dpdk_chunks* chunks;
  uint32_t stagger;
  /// The minimum number of chunks to leave free.
  uint32_t floor;
};

/// The mask for buffer offsets that spread frames over L1 cache sets.
#define STAGGER 15
/// The frame bytes held by each chunk.
#define PIECE_LENGTH (WEFT_DPDK_CHUNK_LENGTH - WEFT_DPDK_HEADROOM)
/// The maximum length of a frame at a staggered offset, leaving space for an encryption trailer.
#define STAGGERED_LENGTH_MAX (PIECE_LENGTH - STAGGER * 64 - 256)

static inline uint32_t chunk_at(uint32_t address) { return address / WEFT_DPDK_CHUNK_LENGTH; }

static inline void give_chunk(struct weft_dpdk_chunks* chunks, uint32_t chunk) {
  chunks->owners[chunk] = NOBODY;
  chunks->free[chunks->free_count++] = chunk;
}

/// Where a frame of at most `STAGGERED_LENGTH_MAX` bytes begins in a chunk.
static inline uint32_t staggered_address(uint32_t chunk) {
  return chunk * WEFT_DPDK_CHUNK_LENGTH + WEFT_DPDK_HEADROOM + (chunk & STAGGER) * 64;
}

// Initial-exec, or a worker's first access would allocate.
extern __thread struct lease lease __attribute__((tls_model("initial-exec")));
/// The port being started on this thread. Pools allocate from its queues' `loan` arrays.
extern __thread struct weft_dpdk_port* starting_port;

/// Returns a worker's pool, creating it on first use, or NULL on failure. Requires `eal_begin`.
struct chunk_pool* chunk_pool(uint32_t worker, uint8_t* base, int node);
/// Whether `chunk_pool` has succeeded for this worker and memory.
bool chunk_pool_is_ready(uint32_t worker, const uint8_t* base);
/// Returns the existing pool of the worker with this frame memory, or NULL.
struct chunk_pool* chunk_pool_at(const uint8_t* base);
/// Resets the mbufs that a stopped device did not free.
void chunk_pool_tidy(const struct weft_dpdk_queue*);
/// Returns the size of a worker's frame memory in bytes.
size_t chunk_pool_length(void);

// --- guest.c and guest_rings.c; the first eight as in `struct weft_dpdk`

struct weft_dpdk_guest* guest_open(const struct weft_dpdk_guest_request*, int* event,
                                   char* sentence);
int guest_serve(struct weft_dpdk_guest*, struct weft_dpdk_guest_link*, char* sentence);
struct weft_dpdk_queue* guest_queue(struct weft_dpdk_guest*, uint32_t epoch, uint32_t number,
                                    int* descriptor, char* sentence);
bool guest_prepare_worker(uint32_t worker, uint8_t* base, char* sentence);
void guest_close(struct weft_dpdk_guest*);
void queue_ask_for_kicks(struct weft_dpdk_queue*, bool wants_kicks);
void queue_clear_kicks(struct weft_dpdk_queue*);
bool queue_is_quiet(struct weft_dpdk_queue*);

/// Gives the queue the calling worker's pool, and turns the guest's kicks off.
void guest_enter(struct weft_dpdk_queue*, const struct weft_dpdk_chunks*);
/// Like `rte_eth_rx_burst` into `received`, and `rte_eth_tx_burst`. Both require a lease.
uint16_t guest_receive(struct weft_dpdk_queue*, uint16_t count);
uint16_t guest_send(struct weft_dpdk_queue*, struct rte_mbuf**, uint16_t count);
/// Like `queue_receive` and `queue_send`, for the leading packets that need no mbuf.
uint32_t guest_receive_plain(struct weft_dpdk_queue*, struct weft_dpdk_chunks*,
                             struct weft_dpdk_frame* frames, uint64_t* bytes);
uint32_t guest_send_plain(struct weft_dpdk_queue*, struct weft_dpdk_chunks*,
                          const struct weft_dpdk_frame* frames, uint32_t count);
/// For the SIGBUS handler: if this thread is using a guest's memory, maps zeros at `address` and
/// has the guest disconnected.
bool guest_replace_page(uintptr_t address);

// --- port.c, link.c and burst.c: as in `struct weft_dpdk`

struct weft_dpdk_port* port_open(const struct weft_dpdk_request*, struct weft_dpdk_device*,
                                 char* sentence);
bool port_start(struct weft_dpdk_port*, char* sentence);
bool port_reset(struct weft_dpdk_port*, char* sentence);
void port_losses(struct weft_dpdk_port*, struct weft_dpdk_losses*);
void port_close(struct weft_dpdk_port*);

/// Registers and unregisters callbacks for NIC resets and removals.
void link_watch(struct weft_dpdk_port*);
void link_unwatch(struct weft_dpdk_port*);
void link_read(struct weft_dpdk_port*, struct weft_dpdk_link*);
void link_admit(struct weft_dpdk_port*, uint32_t epoch, bool is_admitted);

void queue_enter(struct weft_dpdk_queue*, struct weft_dpdk_chunks*);
uint32_t queue_drain(struct weft_dpdk_queue*);
uint32_t queue_receive(struct weft_dpdk_queue*, struct weft_dpdk_chunks*, struct weft_dpdk_frame*,
                       struct weft_dpdk_offload*, struct weft_dpdk_receipt*);
int queue_send(struct weft_dpdk_queue*, struct weft_dpdk_chunks*, const struct weft_dpdk_frame*,
               uint32_t count);
int queue_send_pieces(struct weft_dpdk_queue*, struct weft_dpdk_chunks*,
                      const struct weft_dpdk_frame*, uint32_t count,
                      const struct weft_dpdk_offload*);
bool queue_holds_frames(const struct weft_dpdk_queue*);
void queue_leave(struct weft_dpdk_queue*);
