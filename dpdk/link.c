// SPDX-License-Identifier: Apache-2.0
//
// Link state tracking. A vhost-user link is up while the guest's driver runs, and each guest
// negotiates its own queues and offloads.

#include "library.h"

#include <rte_eth_vhost.h>
#include <rte_vhost.h>
#include <sys/eventfd.h>

static void set_admitted(struct weft_dpdk_port* port, bool is_admitted) {
  for (uint32_t number = 0; number < port->queue_count; number++)
    atomic_store(&port->queues[number].is_admitted, is_admitted);
}

/// Handles link and queue state events on the vhost-user thread.
static int hear(uint16_t id, enum rte_eth_event_type type, void* context, void* unused) {
  struct weft_dpdk_port* port = context;
  struct rte_eth_vhost_queue_event event;
  struct rte_eth_link link = {0};
  pthread_mutex_lock(&port->link_lock);
  if (type == RTE_ETH_EVENT_INTR_LSC) {
    // Invalidate the previous guest's state.
    port->epoch++;
    set_admitted(port, false);
    if (rte_eth_link_get_nowait(id, &link) != 0 || !link.link_status)
      port->guest_queues = 0;
  }
  while (rte_eth_vhost_get_queue_event(id, &event) == 0) {
    if (event.rx || event.queue_id >= 64)
      continue;
    port->guest_queues &= ~(1ULL << event.queue_id);
    port->guest_queues |= (uint64_t)event.enable << event.queue_id;
  }
  pthread_mutex_unlock(&port->link_lock);
  eventfd_write(port->event, 1);
  return 0;
}

/// Handles a reset or removal event. The calling driver cannot be reset or closed from here.
static int hear_reset(uint16_t id, enum rte_eth_event_type type, void* context, void* unused) {
  struct weft_dpdk_port* port = context;
  pthread_mutex_lock(&port->link_lock);
  port->epoch++;
  port->needs_reset = true;
  port->is_removed |= type == RTE_ETH_EVENT_INTR_RMV;
  set_admitted(port, false);
  pthread_mutex_unlock(&port->link_lock);
  eventfd_write(port->event, 1);
  return 0;
}

static const struct {
  enum rte_eth_event_type type;
  rte_eth_dev_cb_fn listener;
  bool is_for_vhost;
} listeners[] = {{RTE_ETH_EVENT_INTR_LSC, hear, true},
                 {RTE_ETH_EVENT_QUEUE_STATE, hear, true},
                 {RTE_ETH_EVENT_INTR_RESET, hear_reset, false},
                 {RTE_ETH_EVENT_INTR_RMV, hear_reset, false}};

void link_watch(struct weft_dpdk_port* port) {
  for (size_t index = 0; index < RTE_DIM(listeners); index++)
    if (listeners[index].is_for_vhost == port->is_vhost)
      rte_eth_dev_callback_register(port->id, listeners[index].type, listeners[index].listener,
                                    port);
}

void link_unwatch(struct weft_dpdk_port* port) {
  // Unregistering fails with EAGAIN while the callback runs.
  for (size_t index = 0; index < RTE_DIM(listeners); index++)
    while (rte_eth_dev_callback_unregister(port->id, listeners[index].type,
                                           listeners[index].listener, port) == -EAGAIN)
      sched_yield();
}

static bool has_all(uint64_t features, int first, int second, int third) {
  return features >> first & features >> second & features >> third & 1;
}

static void read_guest(struct weft_dpdk_port* port, struct weft_dpdk_link* link) {
  uint64_t features = 0;
  int guest = rte_eth_vhost_get_vid_from_port_id(port->id);
  if (guest < 0 || rte_vhost_get_negotiated_features(guest, &features) != 0)
    return;
  while (link->sending_count < port->queue_count && port->guest_queues >> link->sending_count & 1)
    link->sending_count++;
  link->takes_gso = !port->is_underlay && has_all(features, VIRTIO_NET_F_GUEST_CSUM,
                                                  VIRTIO_NET_F_GUEST_TSO4, VIRTIO_NET_F_GUEST_TSO6);
  // Zero-copy reception of GSO packets requires unstaggered buffers.
  bool sends_gso = features >> VIRTIO_NET_F_HOST_TSO4 & 1;
  for (uint32_t number = 0; number < port->queue_count; number++)
    if (!atomic_load(&port->queues[number].is_admitted))
      port->queues[number].stagger = sends_gso ? 0 : STAGGER;
}

void link_read(struct weft_dpdk_port* port, struct weft_dpdk_link* link) {
  struct rte_eth_link state = {0};
  pthread_mutex_lock(&port->control_lock);
  // Few drivers report a removal, and VFIO blocks the removal until the NIC is closed.
  const bool is_gone =
      port->is_pci && port->info.device && pci_binding(port->name) != port->binding;
  if (is_gone)
    hear_reset(port->id, RTE_ETH_EVENT_INTR_RMV, port, NULL);
  // Do not hold `link_lock` here: a VF may wait for the thread that runs `hear_reset`.
  bool is_up = !port->is_vhost && port->is_started && !is_gone &&
               rte_eth_link_get_nowait(port->id, &state) == 0 && state.link_status;
  // The guest cannot disconnect while this lock is held, because `hear` blocks on it.
  pthread_mutex_lock(&port->link_lock);
  *link = (struct weft_dpdk_link){.epoch = port->epoch,
                                  .sending_count = is_up ? port->queue_count : 0,
                                  .needs_reset = port->needs_reset || !port->is_started};
  if (port->is_vhost && rte_eth_link_get_nowait(port->id, &state) == 0 && state.link_status)
    read_guest(port, link);
  pthread_mutex_unlock(&port->link_lock);
  pthread_mutex_unlock(&port->control_lock);
}

void link_admit(struct weft_dpdk_port* port, uint32_t epoch, bool is_admitted) {
  pthread_mutex_lock(&port->link_lock);
  set_admitted(port, is_admitted && epoch == port->epoch);
  pthread_mutex_unlock(&port->link_lock);
}
