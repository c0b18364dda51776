// SPDX-License-Identifier: Apache-2.0
//
// Tells workers where a guest's rings are mapped, for `guest_plain.c`. Any request can move or stop
// a ring, so the library's thread withdraws the views for each request.

#include "guest.h"

#include <linux/virtio_config.h>
#include <rte_version.h>
#include <stdlib.h>
#include <unistd.h>

static bool is_mapped(const struct rte_vhost_memory* memory, const void* start, size_t length) {
  for (uint32_t index = 0; index < memory->nregions; index++) {
    const struct rte_vhost_mem_region* region = &memory->regions[index];
    const uint64_t offset = (uintptr_t)start - region->host_user_addr;
    if (offset < region->size && length <= region->size - offset)
      return true;
  }
  return false;
}

/// Returns an empty view unless the whole ring is in the guest's memory. The library keeps the
/// addresses of a ring that it has refused.
static struct ring_view view_of(const struct weft_dpdk_guest* guest, uint16_t index) {
  const struct rte_vhost_memory* memory = guest->memory;
  struct rte_vhost_vring ring;
  if (index >= rte_vhost_get_vring_num(guest->vid) ||
      rte_vhost_get_vhost_vring(guest->vid, index, &ring) != 0 || !rte_is_power_of_2(ring.size) ||
      ((uintptr_t)ring.desc % 16 | (uintptr_t)ring.avail % 2 | (uintptr_t)ring.used % 4) != 0 ||
      !is_mapped(memory, ring.desc, ring.size * sizeof *ring.desc) ||
      !is_mapped(memory, ring.avail, sizeof *ring.avail + ring.size * sizeof *ring.avail->ring) ||
      !is_mapped(memory, ring.used, sizeof *ring.used + ring.size * sizeof *ring.used->ring))
    return (struct ring_view){0};
  return (struct ring_view){ring.desc, ring.avail, ring.used, ring.size - 1};
}

/// Whether a plain packet is only a header of 12 bytes and the frame, and needs no log for a
/// migration.
static bool allows_plain_packets(uint64_t features) {
  const uint64_t long_header = 1ULL << VIRTIO_F_VERSION_1 | 1ULL << VIRTIO_NET_F_MRG_RXBUF;
  return features & long_header && !RTE_VHOST_NEED_LOG(features);
}

/// Whether `rte_vhost_vring_call` checks that its ring is still valid: in 22.11.4, and from 23.11.
static bool has_safe_interrupts(void) {
  const unsigned release = 100 * rte_version_year() + rte_version_month();
  return release >= 2311 || (release == 2211 && rte_version_minor() >= 4);
}

static void withdraw(struct weft_dpdk_guest* guest) {
  atomic_store(&guest->view_generation, 0);
  for (uint32_t number = 0; number < PAIR_COUNT_MAX; number++)
    while (atomic_load(&guest->queues[number].use) == use_direct)
      usleep(20);
}

void views_forget(struct weft_dpdk_guest* guest) {
  withdraw(guest);
  free(guest->memory);
  guest->memory = NULL;
}

void views_will_handle(struct weft_dpdk_guest* guest, uint32_t request) {
  // The protocol's later requests reset the device or remove regions, or are unknown here.
  const bool is_late = request >= request_reset_device && request != request_set_status &&
                       request != request_get_status;
  if (is_late || request == request_set_mem_table || request == request_reset_owner)
    views_forget(guest);
  else
    withdraw(guest);
}

void views_did_handle(struct weft_dpdk_guest* guest, uint32_t request) {
  // With an IOMMU, addresses change without a request. During post-copy, an access can block.
  if (guest->options.supports_iommu || guest->options.supports_postcopy || !has_safe_interrupts())
    return;
  // At any other time the library may have no table, and would follow a null pointer.
  if (request == request_set_mem_table && rte_vhost_get_mem_table(guest->vid, &guest->memory) != 0)
    guest->memory = NULL;
  uint64_t features;
  if (!guest->memory || rte_vhost_get_negotiated_features(guest->vid, &features) != 0 ||
      !allows_plain_packets(features))
    return;
  guest->has_offloads = features & (1ULL << VIRTIO_NET_F_CSUM | 1ULL << VIRTIO_NET_F_HOST_ECN |
                                    1ULL << VIRTIO_NET_F_HOST_TSO4 |
                                    1ULL << VIRTIO_NET_F_HOST_TSO6 | 1ULL << VIRTIO_NET_F_HOST_UFO);
  for (uint16_t index = 0; index < RTE_DIM(guest->views); index++)
    guest->views[index] = view_of(guest, index);
  atomic_store(&guest->view_generation, ++guest->last_generation);
}
