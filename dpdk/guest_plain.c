// SPDX-License-Identifier: Apache-2.0
//
// Copies plain packets between a guest's split rings and a worker's chunks, without mbufs. A plain
// packet has one descriptor and no offload. A burst ends before any other packet, which is left to
// the vhost library, as is every error (Virtio 1.2, sections 2.7 and 5.1.6).
//
// The guest is untrusted, so each field is read once and checked. As for memif, a first pass reads
// the descriptors and prefetches their buffers, and a second pass copies.

#include "cmemif.h"
#include "guest.h"

#include <rte_prefetch.h>

#define READ_ONCE(place) __atomic_load_n(&(place), __ATOMIC_RELAXED)
/// The longest frame that `cmemif_copy` copies without a call.
#define SHORT_LENGTH_MAX 192

typedef struct virtio_net_hdr_v1 packet_header;

/// A ring's next entries.
struct burst {
  struct ring_view ring;
  uint16_t first;
  uint32_t count;
  /// The index of each entry's descriptor.
  uint16_t heads[WEFT_DPDK_BATCH];
  /// Where each entry's frame begins, after the header.
  uint8_t* buffers[WEFT_DPDK_BATCH];
};

/// Reads at most `wanted` available entries, and prefetches their descriptors.
static inline void open_burst(struct burst* burst, const struct weft_dpdk_guest* guest,
                              uint16_t index, uint32_t wanted) {
  const struct ring_view ring = burst->ring = guest->views[index];
  uint16_t next_used;
  burst->count = 0;
  if (!ring.descriptors ||
      rte_vhost_get_vring_base(guest->vid, index, &burst->first, &next_used) != 0 ||
      burst->first != next_used)
    return;
  const uint16_t ready = __atomic_load_n(&ring.available->idx, __ATOMIC_ACQUIRE) - burst->first;
  const uint32_t limit = ready > ring.mask + 1 ? 0 : RTE_MIN((uint32_t)ready, wanted);
  uint32_t count = 0;
  for (; count < limit; count++) {
    const uint16_t place = (burst->first + count) & ring.mask;
    const uint16_t head = READ_ONCE(ring.available->ring[place]);
    if (unlikely(head > ring.mask))
      break;
    burst->heads[count] = head;
    rte_prefetch0(&ring.descriptors[head]);
    if (count % 8 == 0)
      cmemif_prefetch_for_writing(&ring.used->ring[place]);
  }
  burst->count = count;
}

/// Returns where a descriptor's frame begins, or NULL unless header and frame are in one region.
static inline uint8_t* buffer_of(struct rte_vhost_memory* memory,
                                 const struct vring_desc* descriptor, uint32_t frame_length) {
  const uint64_t wanted = sizeof(packet_header) + frame_length;
  uint64_t length = wanted;
  const uintptr_t start = rte_vhost_va_from_guest_pa(memory, READ_ONCE(descriptor->addr), &length);
  return start && length == wanted ? (uint8_t*)start + sizeof(packet_header) : NULL;
}

static inline void copy(const struct burst* burst, uint32_t row, uint8_t* target,
                        const uint8_t* source, uint32_t length, bool is_to_guest) {
  if (length <= SHORT_LENGTH_MAX)
    cmemif_copy(target, source, length);
  else
    cmemif_copy_long(target, source, length, burst->buffers[RTE_MIN(row + 2, burst->count - 1)],
                     is_to_guest);
}

static inline void mark_used(const struct burst* burst, uint32_t row, uint32_t written) {
  burst->ring.used->ring[(burst->first + row) & burst->ring.mask] =
      (struct vring_used_elem){burst->heads[row], written};
}

/// Returns the first `count` entries to the guest, and has the library go on after them.
static inline uint32_t close_burst(const struct burst* burst, const struct weft_dpdk_guest* guest,
                                   uint16_t index, uint32_t count) {
  if (count == 0)
    return 0;
  const uint16_t next = (uint16_t)(burst->first + count);
  __atomic_store_n(&burst->ring.used->idx, next, __ATOMIC_RELEASE);
  rte_vhost_set_vring_base(guest->vid, index, next, next);
  return count;
}

static inline bool asks_for_offload(const uint8_t* frame) {
  const packet_header* header = (const packet_header*)frame - 1;
  return (READ_ONCE(header->flags) | READ_ONCE(header->gso_type)) != 0;
}

uint32_t plain_receive(const struct weft_dpdk_guest* guest, uint16_t index,
                       struct weft_dpdk_chunks* chunks, struct weft_dpdk_frame* frames,
                       uint64_t* bytes) {
  struct burst burst;
  open_burst(&burst, guest, index, RTE_MIN(chunks->free_count, (uint32_t)WEFT_DPDK_BATCH));
  uint32_t row = 0;
  for (; row < burst.count; row++) {
    const struct vring_desc* descriptor = &burst.ring.descriptors[burst.heads[row]];
    const uint32_t length = READ_ONCE(descriptor->len) - (uint32_t)sizeof(packet_header);
    if (READ_ONCE(descriptor->flags) != 0 || length == 0 || length > STAGGERED_LENGTH_MAX)
      break;
    uint8_t* buffer = burst.buffers[row] = buffer_of(guest->memory, descriptor, length);
    // A guest that uses offloads mostly does so for every packet.
    if (!buffer || (row == 0 && guest->has_offloads && asks_for_offload(buffer)))
      break;
    if (guest->has_offloads)
      rte_prefetch0(buffer - sizeof(packet_header));
    rte_prefetch0(buffer);
    rte_prefetch0(buffer + RTE_MIN(length - 1, 64U));
    frames[row].length = length;
  }
  burst.count = row;
  const struct weft_dpdk_chunks lent = *chunks;
  uint64_t sum = 0;
  for (row = 0; row < burst.count; row++) {
    if (guest->has_offloads && asks_for_offload(burst.buffers[row]))
      break;
    const uint32_t address = staggered_address(lent.free[lent.free_count - 1 - row]);
    copy(&burst, row, lent.base + address, burst.buffers[row], frames[row].length, false);
    mark_used(&burst, row, 0);
    frames[row].address = address;
    sum += frames[row].length;
  }
  chunks->free_count = lent.free_count - row;
  *bytes = sum;
  return close_burst(&burst, guest, index, row);
}

uint32_t plain_send(const struct weft_dpdk_guest* guest, uint16_t index,
                    struct weft_dpdk_chunks* chunks, const struct weft_dpdk_frame* frames,
                    uint32_t count) {
  struct burst burst;
  open_burst(&burst, guest, index, count);
  uint32_t row = 0;
  for (; row < burst.count; row++) {
    const struct vring_desc* descriptor = &burst.ring.descriptors[burst.heads[row]];
    const uint32_t length = frames[row].length;
    if (READ_ONCE(descriptor->flags) != VRING_DESC_F_WRITE ||
        READ_ONCE(descriptor->len) < sizeof(packet_header) + length)
      break;
    uint8_t* buffer = burst.buffers[row] = buffer_of(guest->memory, descriptor, length);
    if (!buffer)
      break;
    rte_prefetch0(buffer - sizeof(packet_header));
    cmemif_prefetch_for_writing(buffer);
    cmemif_prefetch_for_writing(buffer + RTE_MIN(length - 1, 64U));
  }
  burst.count = row;
  for (row = 0; row < burst.count; row++) {
    static const packet_header plain = {.num_buffers = 1};
    uint8_t* buffer = burst.buffers[row];
    // A reused buffer has this header already, and its cache line can stay with the guest.
    if (memcmp(buffer - sizeof plain, &plain, sizeof plain) != 0)
      memcpy(buffer - sizeof plain, &plain, sizeof plain);
    copy(&burst, row, buffer, chunks->base + frames[row].address, frames[row].length, true);
    mark_used(&burst, row, sizeof plain + frames[row].length);
    give_chunk(chunks, chunk_at(frames[row].address));
  }
  return close_burst(&burst, guest, index, row);
}
