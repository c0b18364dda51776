// SPDX-License-Identifier: Apache-2.0
//
// The hot path: mbufs become frames in a worker's chunks, and frames become mbufs.

#include "library.h"

#include <rte_ip.h>
#include <rte_lcore.h>
#include <rte_net.h>
#include <rte_udp.h>

/// The chunk limit per burst: a full NIC ring or a batch of maximum-size frames. Without it, a
/// guest could describe a packet that exhausts all memory.
#define BURST_CHUNKS_MAX 1280
/// The burst size after GSO packets, small enough that they stay cached until processed.
#define LARGE_BURST 4

static inline void lend(const struct weft_dpdk_queue* queue, struct weft_dpdk_chunks* chunks) {
  uint32_t count = chunks->free_count;
  lease = (struct lease){chunks, queue->stagger,
                         count > BURST_CHUNKS_MAX ? count - BURST_CHUNKS_MAX : 0};
}

static inline void end_lease(void) { lease.chunks = NULL; }

static inline bool is_admitted(const struct weft_dpdk_queue* queue) {
  return atomic_load_explicit(&queue->is_admitted, memory_order_acquire);
}

/// Fills `received`. Returns the number of mbufs.
static inline uint16_t receive_mbufs(struct weft_dpdk_queue* queue, uint16_t count) {
  return queue->guest ? guest_receive(queue, count)
                      : rte_eth_rx_burst(queue->port_id, queue->number, queue->received, count);
}

/// Returns the number of mbufs that the device has taken.
static inline uint16_t send_mbufs(struct weft_dpdk_queue* queue, struct rte_mbuf** mbufs,
                                  uint16_t count) {
  return queue->guest ? guest_send(queue, mbufs, count)
                      : rte_eth_tx_burst(queue->port_id, queue->number, mbufs, count);
}

void queue_enter(struct weft_dpdk_queue* queue, struct weft_dpdk_chunks* chunks) {
  // Enables per-lcore mempool caches. Failure only costs performance.
  if (rte_lcore_id() == LCORE_ID_ANY)
    rte_thread_register();
  if (queue->guest)
    guest_enter(queue, chunks);
  queue->owners = queue->loan_wanted > 0 ? chunks->owners : NULL;
  queue->slot = chunks->slot;
  // Leave a quarter of the chunks for other ports.
  while (queue->loan_count < queue->loan_wanted &&
         chunks->free_count > eal_options.chunk_count / 4) {
    uint32_t chunk = chunks->free[--chunks->free_count];
    chunks->owners[chunk] = chunks->slot;
    queue->loan[queue->loan_count++] = chunk;
  }
}

uint32_t queue_drain(struct weft_dpdk_queue* queue) {
  const uint32_t count = queue->count - queue->next;
  atomic_fetch_add(&queue->drained_count, count);
  while (queue->next < queue->count)
    rte_pktmbuf_free(queue->received[queue->next++]);
  const uint32_t total = count + queue->unreported_count;
  queue->unreported_count = 0;
  return total;
}

// --- Receiving

static inline uint32_t address_of(const struct weft_dpdk_chunks* chunks,
                                  const struct rte_mbuf* mbuf) {
  return (uint32_t)(rte_pktmbuf_mtod(mbuf, const uint8_t*) - chunks->base);
}

/// Whether a chunk pool mbuf's segments already have the layout of a worker frame.
static bool is_frame(const struct weft_dpdk_chunks* chunks, const struct rte_mbuf* mbuf) {
  for (const struct rte_mbuf* piece = mbuf; piece; piece = piece->next) {
    uint32_t start = address_of(chunks, piece) % WEFT_DPDK_CHUNK_LENGTH;
    bool may_be_staggered = !mbuf->next && mbuf->data_len <= STAGGERED_LENGTH_MAX;
    bool is_placed = may_be_staggered ? start >= WEFT_DPDK_HEADROOM : start == WEFT_DPDK_HEADROOM;
    if (!is_placed || piece->data_len == 0 || (piece->next && piece->data_len != PIECE_LENGTH))
      return false;
  }
  return true;
}

/// Transfers an mbuf's chunks to the worker and returns the frame address.
static uint32_t adopt(struct weft_dpdk_chunks* chunks, struct rte_mbuf* mbuf) {
  uint32_t address = address_of(chunks, mbuf);
  for (struct rte_mbuf *piece = mbuf, *next; piece; piece = next) {
    uint32_t chunk = chunk_at(address_of(chunks, piece));
    next = piece->next;
    chunks->owners[chunk] = NOBODY;
    chunks->successors[chunk] = next ? chunk_at(address_of(chunks, next)) : 0;
    // DPDK expects free mbufs to be unchained.
    piece->next = NULL;
    piece->nb_segs = 1;
  }
  return address;
}

/// Copies an mbuf into free chunks. The caller ensures that there are enough.
static uint32_t copy_in(struct weft_dpdk_chunks* chunks, const struct rte_mbuf* mbuf) {
  uint32_t chunk = chunks->free[--chunks->free_count];
  const uint32_t address = mbuf->pkt_len <= STAGGERED_LENGTH_MAX
                               ? staggered_address(chunk)
                               : chunk * WEFT_DPDK_CHUNK_LENGTH + WEFT_DPDK_HEADROOM;
  uint8_t* target = chunks->base + address;
  for (uint32_t done = 0;;) {
    uint32_t length = RTE_MIN(mbuf->pkt_len - done, (uint32_t)PIECE_LENGTH);
    const void* source = rte_pktmbuf_read(mbuf, done, length, target);
    if (source && source != target)
      memcpy(target, source, length);
    done += length;
    if (done == mbuf->pkt_len)
      return address;
    chunk = chunks->successors[chunk] = chunks->free[--chunks->free_count];
    target = chunks->base + (size_t)chunk * WEFT_DPDK_CHUNK_LENGTH + WEFT_DPDK_HEADROOM;
  }
}

/// Confirms in software an IPv4 UDP checksum error reported by the NIC. NICs also flag zero
/// checksums and bad inner VXLAN checksums, neither of which should cause a drop.
static bool is_damaged(const struct rte_mbuf* mbuf) {
  struct rte_net_hdr_lens lengths;
  uint32_t type =
      rte_net_get_ptype(mbuf, &lengths, RTE_PTYPE_L2_MASK | RTE_PTYPE_L3_MASK | RTE_PTYPE_L4_MASK);
  uint32_t transport = lengths.l2_len + lengths.l3_len;
  if (!RTE_ETH_IS_IPV4_HDR(type) || (type & RTE_PTYPE_L4_MASK) != RTE_PTYPE_L4_UDP ||
      mbuf->data_len < transport + sizeof(struct rte_udp_hdr))
    return false;
  const struct rte_ipv4_hdr* header = rte_pktmbuf_mtod_offset(mbuf, const void*, lengths.l2_len);
  const struct rte_udp_hdr* udp = rte_pktmbuf_mtod_offset(mbuf, const void*, transport);
  uint32_t end = lengths.l2_len + rte_be_to_cpu_16(header->total_length);
  uint16_t covered;
  if (udp->dgram_cksum == 0 || end < transport ||
      rte_raw_cksum_mbuf(mbuf, transport, end - transport, &covered) != 0)
    return false;
  uint32_t sum = (uint32_t)covered + rte_ipv4_phdr_cksum(header, 0);
  return (uint16_t)(sum + (sum >> 16)) != UINT16_MAX;
}

/// Reads an mbuf's offload metadata. Returns false unless it is TCP or UDP.
static bool read_offload(const struct rte_mbuf* mbuf, struct weft_dpdk_offload* offload) {
  struct rte_net_hdr_lens lengths;
  uint32_t type =
      rte_net_get_ptype(mbuf, &lengths, RTE_PTYPE_L2_MASK | RTE_PTYPE_L3_MASK | RTE_PTYPE_L4_MASK);
  uint32_t transport = type & RTE_PTYPE_L4_MASK;
  if (transport != RTE_PTYPE_L4_TCP && transport != RTE_PTYPE_L4_UDP)
    return false;
  // A guest's UDP GSO packet is a single datagram to be fragmented (UFO).
  bool is_large = mbuf->ol_flags & RTE_MBUF_F_RX_LRO && transport == RTE_PTYPE_L4_TCP;
  *offload = (struct weft_dpdk_offload){.transport = lengths.l2_len + lengths.l3_len,
                                        .segment_size = is_large ? mbuf->tso_segsz : 0,
                                        .is_udp = transport == RTE_PTYPE_L4_UDP};
  return true;
}

/// The slow path: consumes any mbuf and converts it to a frame. Returns false after counting a
/// drop.
static __rte_noinline bool take_any(const struct weft_dpdk_queue* queue,
                                    struct weft_dpdk_chunks* chunks, struct rte_mbuf* mbuf,
                                    struct weft_dpdk_frame* frame,
                                    struct weft_dpdk_receipt* receipt) {
  bool is_taken = false;
  frame->length = mbuf->pkt_len;
  if (mbuf->pkt_len > WEFT_DPDK_FRAME_LENGTH_MAX) {
    receipt->too_long_count++;
  } else if (queue->is_underlay &&
             (mbuf->ol_flags & RTE_MBUF_F_RX_L4_CKSUM_MASK) == RTE_MBUF_F_RX_L4_CKSUM_BAD &&
             is_damaged(mbuf)) {
    receipt->damaged_count++;
  } else if (queue->chunk_pool && mbuf->pool == queue->mempool && is_frame(chunks, mbuf)) {
    frame->address = adopt(chunks, mbuf);
    return true;
  } else if (chunks->free_count <= mbuf->pkt_len / PIECE_LENGTH) {
    receipt->homeless_count++;
  } else {
    frame->address = copy_in(chunks, mbuf);
    is_taken = true;
  }
  rte_pktmbuf_free(mbuf);
  return is_taken;
}

/// The fast path: takes the leading mbufs that need no copy or offload. Returns their count.
static inline uint32_t take_plain(struct weft_dpdk_queue* queue, struct weft_dpdk_chunks* chunks,
                                  struct weft_dpdk_frame* frames, uint64_t* bytes) {
  struct rte_mbuf* const* mbufs = queue->received + queue->next;
  const uint32_t ready = queue->count - queue->next;
  const struct rte_mempool* mempool = queue->mempool;
  const struct weft_dpdk_chunks lent = *chunks;
  uint32_t count = 0, sum = 0;
  for (; count < ready; count++) {
    const struct rte_mbuf* mbuf = mbufs[count];
    // L4_CKSUM_NONE (a partial checksum) includes the L4_CKSUM_BAD bit.
    if (mbuf->nb_segs != 1 || mbuf->ol_flags & (RTE_MBUF_F_RX_L4_CKSUM_BAD | RTE_MBUF_F_RX_LRO) ||
        mbuf->pool != mempool || mbuf->data_off < RTE_PKTMBUF_HEADROOM ||
        mbuf->data_len > STAGGERED_LENGTH_MAX)
      break;
    uint32_t address = address_of(&lent, mbuf);
    rte_prefetch0(lent.base + address);
    lent.owners[chunk_at(address)] = NOBODY;
    frames[count] = (struct weft_dpdk_frame){address, mbuf->data_len};
    sum += mbuf->data_len;
  }
  queue->next += count;
  *bytes = sum;
  return count;
}

uint32_t queue_receive(struct weft_dpdk_queue* queue, struct weft_dpdk_chunks* chunks,
                       struct weft_dpdk_frame* frames, struct weft_dpdk_offload* offloads,
                       struct weft_dpdk_receipt* receipt) {
  if (unlikely(!is_admitted(queue)))
    return 0;
  while (unlikely(queue->loan_count > 0))
    give_chunk(chunks, queue->loan[--queue->loan_count]);
  if (queue->guest && queue->next == queue->count) {
    const uint32_t count = guest_receive_plain(queue, chunks, frames, &receipt->bytes);
    if (count > 0)
      return count;
  }
  lend(queue, chunks);
  if (queue->next == queue->count) {
    queue->count = receive_mbufs(queue, queue->was_large ? LARGE_BURST : WEFT_DPDK_BATCH);
    queue->next = 0;
    queue->was_large &= queue->count == 0;
  }
  uint32_t count = queue->chunk_pool ? take_plain(queue, chunks, frames, &receipt->bytes) : 0;
  while (queue->next < queue->count) {
    struct rte_mbuf* mbuf = queue->received[queue->next];
    bool has_offload =
        (mbuf->ol_flags & RTE_MBUF_F_RX_L4_CKSUM_MASK) == RTE_MBUF_F_RX_L4_CKSUM_NONE &&
        read_offload(mbuf, &offloads[count]);
    bool is_large = has_offload && offloads[count].segment_size != 0;
    if (is_large && count > 0)
      break;
    queue->next++;
    if (!take_any(queue, chunks, mbuf, &frames[count], receipt))
      continue;
    receipt->offloaded_rows |= (uint64_t)has_offload << count;
    receipt->bytes += frames[count++].length;
    queue->was_large |= is_large;
    if (is_large)
      break;
  }
  end_lease();
  return count;
}

// --- Sending

/// Points a chunk's mbuf at `piece` and transfers the chunk to DPDK.
static inline struct rte_mbuf* describe(const struct chunk_pool* pool,
                                        const struct weft_dpdk_chunks* chunks,
                                        struct weft_dpdk_frame piece) {
  uint32_t chunk = chunk_at(piece.address);
  struct rte_mbuf* mbuf = pool->mbufs[chunk];
  chunks->owners[chunk] = chunks->slot;
  mbuf->buf_addr = pool->base + (size_t)chunk * WEFT_DPDK_CHUNK_LENGTH;
  rte_mbuf_iova_set(mbuf, pool->iova + (size_t)chunk * WEFT_DPDK_CHUNK_LENGTH);
  mbuf->buf_len = WEFT_DPDK_CHUNK_LENGTH;
  mbuf->data_off = piece.address % WEFT_DPDK_CHUNK_LENGTH;
  mbuf->ol_flags = 0;
  mbuf->packet_type = 0;
  mbuf->pkt_len = mbuf->data_len = (uint16_t)piece.length;
  return mbuf;
}

/// Appends a buffer to a DPDK-allocated mbuf. Returns false if it does not fit.
static inline bool copy_out(const struct weft_dpdk_chunks* chunks, struct weft_dpdk_frame piece,
                            struct rte_mbuf* mbuf) {
  char* target = rte_pktmbuf_append(mbuf, (uint16_t)piece.length);
  if (target)
    memcpy(target, chunks->base + piece.address, piece.length);
  return target != NULL;
}

/// Shorter frames hang the TX rings of Intel NICs.
#define NIC_LENGTH_MIN 17

/// Copies frame descriptors, zero-padding frames shorter than NIC_LENGTH_MIN.
static void pad(const struct weft_dpdk_chunks* chunks, const struct weft_dpdk_frame* frames,
                uint32_t count, struct weft_dpdk_frame* padded) {
  for (uint32_t row = 0; row < count; row++) {
    padded[row] = frames[row];
    if (likely(frames[row].length >= NIC_LENGTH_MIN))
      continue;
    // Move the frame to the start of its chunk so that the padding fits.
    padded[row].address = chunk_at(frames[row].address) * WEFT_DPDK_CHUNK_LENGTH;
    padded[row].length = NIC_LENGTH_MIN;
    uint8_t* start = chunks->base + padded[row].address;
    memmove(start, chunks->base + frames[row].address, frames[row].length);
    memset(start + frames[row].length, 0, NIC_LENGTH_MIN - frames[row].length);
  }
}

static int send_copies(struct weft_dpdk_queue* queue, struct weft_dpdk_chunks* chunks,
                       const struct weft_dpdk_frame* frames, uint32_t count) {
  struct rte_mbuf* mbufs[WEFT_DPDK_BATCH];
  if (rte_pktmbuf_alloc_bulk(queue->mempool, mbufs, count) != 0)
    return 0;
  uint16_t copied = 0;
  while (copied < count && copy_out(chunks, frames[copied], mbufs[copied]))
    copied++;
  uint16_t sent = rte_eth_tx_burst(queue->port_id, queue->number, mbufs, copied);
  rte_pktmbuf_free_bulk(mbufs + sent, count - sent);
  for (uint16_t row = 0; row < sent; row++)
    give_chunk(chunks, chunk_at(frames[row].address));
  return sent;
}

static int send_chunks(struct weft_dpdk_queue* queue, struct weft_dpdk_chunks* chunks,
                       const struct weft_dpdk_frame* frames, uint32_t count) {
  struct rte_mbuf* mbufs[WEFT_DPDK_BATCH];
  const struct chunk_pool pool = *queue->chunk_pool;
  const struct weft_dpdk_chunks lent = *chunks;
  for (uint32_t row = 0; row < count; row++)
    mbufs[row] = describe(&pool, &lent, frames[row]);
  lend(queue, chunks);
  uint16_t sent = send_mbufs(queue, mbufs, (uint16_t)count);
  end_lease();
  for (uint32_t row = sent; row < count; row++)
    lent.owners[chunk_at(frames[row].address)] = NOBODY;
  return sent;
}

int queue_send(struct weft_dpdk_queue* queue, struct weft_dpdk_chunks* chunks,
               const struct weft_dpdk_frame* frames, uint32_t count) {
  if (unlikely(!is_admitted(queue)))
    return -1;
  if (count == 0)
    return 0;
  struct weft_dpdk_frame padded[WEFT_DPDK_BATCH];
  if (queue->is_nic) {
    pad(chunks, frames, count, padded);
    frames = padded;
  }
  if (!queue->chunk_pool)
    return send_copies(queue, chunks, frames, count);
  const uint32_t plain = queue->guest ? guest_send_plain(queue, chunks, frames, count) : 0;
  if (plain == count)
    return (int)plain;
  return (int)plain + send_chunks(queue, chunks, frames + plain, count - plain);
}

static int send_copy_of_pieces(struct weft_dpdk_queue* queue, struct weft_dpdk_chunks* chunks,
                               const struct weft_dpdk_frame* pieces, uint32_t count) {
  struct rte_mbuf* mbuf = rte_pktmbuf_alloc(queue->mempool);
  uint32_t copied = 0;
  while (mbuf && copied < count && copy_out(chunks, pieces[copied], mbuf))
    copied++;
  if (copied < count || rte_eth_tx_burst(queue->port_id, queue->number, &mbuf, 1) == 0) {
    rte_pktmbuf_free(mbuf);
    return 0;
  }
  for (uint32_t index = 0; index < count; index++)
    give_chunk(chunks, chunk_at(pieces[index].address));
  return 1;
}

/// Marks an mbuf for TSO and returns its new head.
///
/// The vhost library would rewrite the pseudo-header checksum without the length, as Intel NICs
/// expect, which breaks checksums in a forwarding guest. It skips headers that span segments, so
/// the Ethernet header is split off.
static struct rte_mbuf* make_gso(struct rte_mbuf* mbuf, const struct weft_dpdk_offload* offload) {
  struct rte_mbuf* head = rte_pktmbuf_alloc(mbuf->pool);
  if (head) {
    memcpy(rte_pktmbuf_mtod(head, void*), rte_pktmbuf_mtod(mbuf, void*), RTE_ETHER_HDR_LEN);
    head->data_len = RTE_ETHER_HDR_LEN;
    head->pkt_len = mbuf->pkt_len;
    head->nb_segs = mbuf->nb_segs + 1;
    head->next = mbuf;
    rte_pktmbuf_adj(mbuf, RTE_ETHER_HDR_LEN);
  } else {
    head = mbuf;
  }
  head->ol_flags = RTE_MBUF_F_TX_TCP_SEG | RTE_MBUF_F_TX_TCP_CKSUM |
                   (offload->is_ipv6 ? RTE_MBUF_F_TX_IPV6 : RTE_MBUF_F_TX_IPV4);
  head->tx_offload = rte_mbuf_tx_offload(RTE_ETHER_HDR_LEN, offload->transport - RTE_ETHER_HDR_LEN,
                                         offload->header_length - offload->transport,
                                         offload->segment_size, 0, 0, 0);
  return head;
}

int queue_send_pieces(struct weft_dpdk_queue* queue, struct weft_dpdk_chunks* chunks,
                      const struct weft_dpdk_frame* pieces, uint32_t count,
                      const struct weft_dpdk_offload* offload) {
  if (!is_admitted(queue))
    return -1;
  if (!queue->chunk_pool)
    return send_copy_of_pieces(queue, chunks, pieces, count);
  struct rte_mbuf *first = describe(queue->chunk_pool, chunks, pieces[0]), *last = first;
  for (uint32_t index = 1; index < count; index++) {
    last = last->next = describe(queue->chunk_pool, chunks, pieces[index]);
    first->pkt_len += pieces[index].length;
  }
  first->nb_segs = (uint16_t)count;
  lend(queue, chunks);
  struct rte_mbuf* head = offload ? make_gso(first, offload) : first;
  uint16_t sent = send_mbufs(queue, &head, 1);
  if (sent == 0) {
    if (head != first)
      rte_pktmbuf_free_seg(head);
    adopt(chunks, first);
  }
  end_lease();
  return sent;
}

// --- Moving to another worker

bool queue_holds_frames(const struct weft_dpdk_queue* queue) {
  return queue->next < queue->count && is_admitted(queue);
}

static pthread_key_t exit_key;
static bool has_exit_key;

static void unregister(void* unused) { rte_thread_unregister(); }

__attribute__((constructor)) static void make_exit_key(void) {
  has_exit_key = pthread_key_create(&exit_key, unregister) == 0;
}

void queue_leave(struct weft_dpdk_queue* queue) {
  // A guest that has stopped leaves frames here, in chunks that this worker is about to reclaim.
  if (queue->guest)
    queue->unreported_count = queue_drain(queue);
  // A copy pool has room for one worker's cache per queue.
  if (!queue->guest && !queue->chunk_pool)
    rte_mempool_cache_flush(NULL, queue->mempool);
  // A worker without queues may stop, and DPDK has a limited number of lcores.
  if (has_exit_key)
    pthread_setspecific(exit_key, queue);
}
