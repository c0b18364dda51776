// SPDX-License-Identifier: Apache-2.0
//
// A zero-copy mempool backed by one worker's chunks.
//
// Each chunk has a permanent mbuf. The pool has no storage of its own: during a worker's call it
// uses that worker's free list, so each chunk always has one owner. Other threads must not touch
// that list. They allocate from chunks that the worker reserved (`loan`), and chunks that they free
// keep their owner, so the worker reclaims them when the port closes.

#include "library.h"

#include <linux/mempolicy.h>
#include <rte_errno.h>
#include <rte_mbuf_pool_ops.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

_Static_assert(RTE_PKTMBUF_HEADROOM <= WEFT_DPDK_HEADROOM, "a frame begins at a chunk's headroom");

/// The mbuf buffer's offset in a chunk. Drivers write frames RTE_PKTMBUF_HEADROOM after it.
#define BUFFER_START (WEFT_DPDK_HEADROOM - RTE_PKTMBUF_HEADROOM)

__thread struct lease lease __attribute__((tls_model("initial-exec")));
__thread struct weft_dpdk_port* starting_port;

static struct chunk_pool pools[WORKER_COUNT_MAX];

size_t chunk_pool_length(void) { return (size_t)eal_options.chunk_count * WEFT_DPDK_CHUNK_LENGTH; }

static inline uint32_t chunk_of(const struct chunk_pool* pool, const struct rte_mbuf* mbuf) {
  return (uint32_t)(((uint8_t*)mbuf->buf_addr - pool->base) / WEFT_DPDK_CHUNK_LENGTH);
}

/// Resets a chunk's mbuf for RX, since TX changes its buffer address.
static inline struct rte_mbuf* receiving_mbuf(const struct chunk_pool* pool, uint32_t chunk,
                                              uint32_t stagger) {
  struct rte_mbuf* mbuf = pool->mbufs[chunk];
  uint32_t start = BUFFER_START + (chunk & stagger) * 64;
  size_t offset = (size_t)chunk * WEFT_DPDK_CHUNK_LENGTH + start;
  mbuf->buf_addr = pool->base + offset;
  rte_mbuf_iova_set(mbuf, pool->iova + offset);
  mbuf->buf_len = (uint16_t)(WEFT_DPDK_CHUNK_LENGTH - start);
  return mbuf;
}

static int take_from_loan(const struct chunk_pool* pool, void** mbufs, unsigned count) {
  for (uint32_t number = 0; starting_port && number < starting_port->queue_count; number++) {
    struct weft_dpdk_queue* queue = &starting_port->queues[number];
    if (queue->chunk_pool != pool || queue->loan_count < count)
      continue;
    for (unsigned index = 0; index < count; index++)
      mbufs[index] = receiving_mbuf(pool, queue->loan[--queue->loan_count], queue->stagger);
    return 0;
  }
  return -ENOBUFS;
}

static int take(struct rte_mempool* mempool, void** mbufs, unsigned count) {
  const struct chunk_pool pool = *(const struct chunk_pool*)mempool->pool_data;
  const struct lease lent = lease;
  if (unlikely(!lent.chunks))
    return take_from_loan(mempool->pool_data, mbufs, count);
  const struct weft_dpdk_chunks chunks = *lent.chunks;
  if (unlikely(chunks.free_count < count + lent.floor || chunks.base != pool.base))
    return -ENOBUFS;
  for (unsigned index = 0; index < count; index++) {
    uint32_t chunk = chunks.free[chunks.free_count - 1 - index];
    chunks.owners[chunk] = chunks.slot;
    mbufs[index] = receiving_mbuf(&pool, chunk, lent.stagger);
  }
  lent.chunks->free_count = chunks.free_count - count;
  return 0;
}

static int give(struct rte_mempool* mempool, void* const* mbufs, unsigned count) {
  const struct chunk_pool* pool = mempool->pool_data;
  struct weft_dpdk_chunks* chunks = lease.chunks;
  if (unlikely(!chunks || chunks->base != pool->base))
    return 0;
  uint32_t* top = chunks->free + chunks->free_count;
  chunks->free_count += count;
  for (unsigned index = 0; index < count; index++) {
    top[index] = chunk_of(pool, mbufs[index]);
    chunks->owners[top[index]] = NOBODY;
  }
  return 0;
}

static int make_store(struct rte_mempool* unused) { return 0; }
static unsigned count_free(const struct rte_mempool* mempool) { return mempool->size; }

static void note_mbuf(struct rte_mempool* unused, void* pool, void* object, unsigned index) {
  struct rte_mbuf* mbuf = object;
  ((struct chunk_pool*)pool)->mbufs[chunk_of(pool, mbuf)] = mbuf;
  // Clear the external flag: the buffer is never shared, so it needs no reference count.
  mbuf->ol_flags = 0;
}

static struct rte_mempool* make_mempool(uint32_t worker, uint8_t* base, int node) {
  static const struct rte_mempool_ops operations = {.name = "weft",
                                                    .alloc = make_store,
                                                    .enqueue = give,
                                                    .dequeue = take,
                                                    .get_count = count_free};
  static bool is_registered;
  if (!is_registered && rte_mempool_register_ops(&operations) < 0)
    return NULL;
  is_registered = true;
  struct rte_pktmbuf_extmem memory = {.buf_ptr = base,
                                      .buf_iova = (uintptr_t)base,
                                      .buf_len = chunk_pool_length(),
                                      .elt_size = WEFT_DPDK_CHUNK_LENGTH};
  char name[RTE_MEMPOOL_NAMESIZE], usual[RTE_MEMPOOL_OPS_NAMESIZE];
  snprintf(name, sizeof name, "worker%u", worker);
  // An extbuf pool's ops can only be set globally. Restore the default for drivers' own pools.
  snprintf(usual, sizeof usual, "%s", rte_mbuf_best_mempool_ops());
  if (rte_mbuf_set_user_mempool_ops(operations.name) != 0)
    return NULL;
  uint16_t room = WEFT_DPDK_CHUNK_LENGTH - BUFFER_START - STAGGER * 64;
  struct rte_mempool* made =
      rte_pktmbuf_pool_create_extbuf(name, eal_options.chunk_count, 0, 0, room, node, &memory, 1);
  rte_mbuf_set_user_mempool_ops(usual);
  return made;
}

void chunk_pool_tidy(const struct weft_dpdk_queue* queue) {
  if (!queue->chunk_pool || !queue->owners)
    return;
  // Some drivers leak a partially received mbuf chain.
  for (uint32_t chunk = 0; chunk < eal_options.chunk_count; chunk++) {
    if (__atomic_load_n(&queue->owners[chunk], __ATOMIC_RELAXED) != queue->slot)
      continue;
    queue->chunk_pool->mbufs[chunk]->next = NULL;
    queue->chunk_pool->mbufs[chunk]->nb_segs = 1;
  }
}

/// Reserves an IOVA range below 2^39, the limit of many IOMMUs. The chunks' own addresses are
/// higher.
///
/// DPDK uses its virtual addresses as IOVAs, so reserving the virtual range prevents collisions.
static rte_iova_t reserve_iova(uint8_t* base) {
  const uintptr_t step = RTE_MAX(chunk_pool_length(), (size_t)1 << 30);
  for (uintptr_t start = (1UL << 39) - step; start > 1UL << 32; start -= step)
    if (mmap((void*)start, chunk_pool_length(), PROT_NONE,
             MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE | MAP_FIXED_NOREPLACE, -1,
             0) == (void*)start)
      return start;
  return (uintptr_t)base;
}

bool chunk_pool_is_ready(uint32_t worker, const uint8_t* base) {
  return __atomic_load_n(&pools[worker].mempool, __ATOMIC_ACQUIRE) && pools[worker].base == base;
}

struct chunk_pool* chunk_pool_at(const uint8_t* base) {
  for (uint32_t worker = 0; worker < WORKER_COUNT_MAX; worker++)
    if (chunk_pool_is_ready(worker, base))
      return &pools[worker];
  return NULL;
}

/// Gives a pool the memory of a worker. A worker that only serves guests can stop, and then start
/// with other memory, which may have been another worker's. The mbufs get their addresses when
/// used.
static bool set_memory(struct chunk_pool* pool, uint8_t* base) {
  for (struct chunk_pool* other = pools; other < pools + WORKER_COUNT_MAX; other++) {
    if (!other->base || (other != pool && other->base != base))
      continue;
    rte_extmem_unregister(other->base, chunk_pool_length());
    other->base = NULL;
  }
  // The page size is only nominal. Maximise it, because mlx5 is quadratic in the page count.
  size_t bits = (uintptr_t)base | chunk_pool_length() | RTE_PGSIZE_2M, page = bits & -bits;
  if (rte_extmem_register(base, chunk_pool_length(), NULL, 0, page) != 0 && rte_errno != EEXIST)
    return false;
  pool->base = base;
  return true;
}

struct chunk_pool* chunk_pool(uint32_t worker, uint8_t* base, int node) {
  struct chunk_pool* pool = &pools[worker];
  if (chunk_pool_is_ready(worker, base))
    return pool;
  if (pool->is_mapped_for_vfio || !set_memory(pool, base))
    return NULL;
  if (node >= 0 && node < 63) {
    // Migrate pages before a NIC pins them. This fails harmlessly without NUMA support.
    unsigned long nodes = 1UL << node;
    syscall(SYS_mbind, base, chunk_pool_length(), MPOL_PREFERRED, &nodes, 64, MPOL_MF_MOVE);
  }
  if (pool->mempool)
    return pool;
  pool->iova = pool->iova ?: reserve_iova(base);
  pool->mbufs = pool->mbufs ?: calloc(eal_options.chunk_count, sizeof *pool->mbufs);
  struct rte_mempool* mempool = pool->mbufs ? make_mempool(worker, base, node) : NULL;
  if (!mempool)
    return NULL;
  mempool->pool_data = pool;
  rte_mempool_obj_iter(mempool, note_mbuf, pool);
  __atomic_store_n(&pool->mempool, mempool, __ATOMIC_RELEASE);
  return pool;
}
