// SPDX-License-Identifier: Apache-2.0
//
// The link state of an Ethernet device, and its resets and removals.

#include "library.h"

#include <sys/eventfd.h>

static void set_admitted(struct weft_dpdk_port* port, bool is_admitted) {
  for (uint32_t number = 0; number < port->queue_count; number++)
    atomic_store(&port->queues[number].is_admitted, is_admitted);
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

static const enum rte_eth_event_type resets[] = {RTE_ETH_EVENT_INTR_RESET, RTE_ETH_EVENT_INTR_RMV};

void link_watch(struct weft_dpdk_port* port) {
  for (size_t index = 0; index < RTE_DIM(resets); index++)
    rte_eth_dev_callback_register(port->id, resets[index], hear_reset, port);
}

void link_unwatch(struct weft_dpdk_port* port) {
  // Unregistering fails with EAGAIN while the callback runs.
  for (size_t index = 0; index < RTE_DIM(resets); index++)
    while (rte_eth_dev_callback_unregister(port->id, resets[index], hear_reset, port) == -EAGAIN)
      sched_yield();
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
  bool is_up = port->is_started && !is_gone && rte_eth_link_get_nowait(port->id, &state) == 0 &&
               state.link_status;
  pthread_mutex_lock(&port->link_lock);
  *link = (struct weft_dpdk_link){.epoch = port->epoch,
                                  .sending_count = is_up ? port->queue_count : 0,
                                  .needs_reset = port->needs_reset || !port->is_started};
  pthread_mutex_unlock(&port->link_lock);
  pthread_mutex_unlock(&port->control_lock);
}

void link_admit(struct weft_dpdk_port* port, uint32_t epoch, bool is_admitted) {
  pthread_mutex_lock(&port->link_lock);
  set_admitted(port, is_admitted && epoch == port->epoch);
  pthread_mutex_unlock(&port->link_lock);
}
