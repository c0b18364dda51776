// SPDX-License-Identifier: Apache-2.0
//
// Several devices as one port, by DPDK's bonding driver. That driver follows the members' links and
// speaks LACP. This file adds what it leaves to the application:
//
// - A thread closes a member that was removed or reset, and opens a missing one again, while the
//   workers go on using the others.
// - LACP frames leave only within a call to transmit, so each poll makes one.
// - With active-backup, the backups' rings are emptied, and the switches are told of a failover.

#include "library.h"

#include <rte_arp.h>
#include <rte_eth_bond.h>
#include <rte_eth_bond_8023ad.h>
#include <rte_malloc.h>
#include <rte_version.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#if RTE_VERSION < RTE_VERSION_NUM(23, 11, 0, 0)
#define rte_eth_bond_member_add rte_eth_bond_slave_add
#define rte_eth_bond_member_remove rte_eth_bond_slave_remove
#define rte_eth_bond_active_members_get rte_eth_bond_active_slaves_get
#define rte_eth_bond_8023ad_member_info rte_eth_bond_8023ad_slave_info
#endif

#define DEVICE_NAME "net_bonding_weft"
#define TICK_MICROSECONDS (100 * 1000)
/// A probe delays all other control calls.
#define TICKS_BETWEEN_PROBES 10
/// The number of ticks with an announcement after a failover. A switch port may forward late.
#define ANNOUNCEMENT_COUNT 5
#define POLLS_BETWEEN_DRAINS 256

struct member {
  /// Has no queues. `is_started` is set while its counters can be read.
  struct weft_dpdk_port device;
  enum { closed, joined, leaving } phase;
  /// The port ID while the member is joined to a started bond, otherwise -1. Read by the workers.
  atomic_int running_id;
  /// The address to restore.
  uint64_t own_mac;
  /// Each queue's `poll_count` when the member began to leave.
  uint64_t polls[WORKER_COUNT_MAX];

  // Protected by the bond's `link_lock`.
  enum weft_dpdk_member_state state;
  char failure[WEFT_DPDK_SENTENCE_LENGTH];
};

struct bond {
  bool uses_lacp, is_watched;
  uint16_t vlan;
  uint32_t member_count;
  struct member members[WEFT_DPDK_MEMBER_COUNT_MAX];
  /// The index of the member that the queues were planned for.
  uint32_t model;
  /// The ID of the active member of active-backup as last seen, or -1.
  int active_id;
  unsigned announcements_left;
  atomic_bool is_announcement_due, is_halted;
  pthread_t thread;
  struct bond_queue {
    _Alignas(RTE_CACHE_LINE_SIZE) atomic_uint_fast64_t poll_count;
    const struct rte_eth_rxtx_callback* callback;
  } queues[WORKER_COUNT_MAX];
};

#define FOREACH_MEMBER(member, bond)                                                               \
  for (struct member* member = (bond)->members; member < (bond)->members + (bond)->member_count;   \
       member++)

const struct weft_dpdk_port* bond_model(const struct weft_dpdk_port* port) {
  return &port->bond->members[port->bond->model].device;
}

uint32_t bond_size(const struct weft_dpdk_port* port) { return port->bond->member_count; }

// --- The workers' part

/// Sends a RARP request, from which the switches learn where the bond's address is.
static void announce(struct weft_dpdk_port* port, uint16_t queue) {
  const struct rte_ether_addr address = ether_address(port->mac);
  struct rte_mbuf* mbuf = rte_net_make_rarp_packet(port->copy_pool, &address);
  if (!mbuf)
    return;
  mbuf->vlan_tci = port->bond->vlan;
  if ((port->bond->vlan && rte_vlan_insert(&mbuf) != 0) ||
      rte_eth_tx_burst(port->id, queue, &mbuf, 1) == 0)
    rte_pktmbuf_free(mbuf);
}

/// Discards the floods that reach the backups. They would count as losses once a ring is full, and
/// be delivered long after they were sent.
static void drain_backups(struct weft_dpdk_port* port, uint16_t queue) {
  struct rte_mbuf* mbufs[WEFT_DPDK_BATCH];
  const int active_id = rte_eth_bond_primary_get(port->id);
  FOREACH_MEMBER(member, port->bond) {
    const int id = atomic_load(&member->running_id);
    if (id >= 0 && id != active_id)
      rte_pktmbuf_free_bulk(mbufs, rte_eth_rx_burst((uint16_t)id, queue, mbufs, RTE_DIM(mbufs)));
  }
}

/// Runs at the end of each receive call, also an empty one, on the worker that has the queue pair.
static uint16_t after_poll(uint16_t id, uint16_t queue, struct rte_mbuf** mbufs, uint16_t count,
                           uint16_t capacity, void* context) {
  struct weft_dpdk_port* port = context;
  struct bond* bond = port->bond;
  atomic_uint_fast64_t* poll_count = &bond->queues[queue].poll_count;
  const uint64_t polls = atomic_load_explicit(poll_count, memory_order_relaxed);
  if (bond->uses_lacp) {
    rte_eth_tx_burst(id, queue, mbufs, 0);
  } else {
    if (polls % POLLS_BETWEEN_DRAINS == 0)
      drain_backups(port, queue);
    if (atomic_load(&bond->is_announcement_due) && atomic_exchange(&bond->is_announcement_due, 0))
      announce(port, queue);
  }
  atomic_store_explicit(poll_count, polls + 1, memory_order_release);
  return count;
}

// --- Joining and leaving; between `eal_begin` and `eal_end`

static uint32_t joined_count(struct bond* bond) {
  uint32_t count = 0;
  FOREACH_MEMBER(member, bond) count += member->phase == joined;
  return count;
}

static void set_failure(struct weft_dpdk_port* port, struct member* member, const char* failure) {
  pthread_mutex_lock(&port->link_lock);
  member->state = weft_dpdk_member_missing;
  snprintf(member->failure, sizeof member->failure, "%s", failure);
  pthread_mutex_unlock(&port->link_lock);
}

static bool is_removed(const struct weft_dpdk_port* device) {
  return device->is_removed || (device->is_pci && pci_binding(device->name) != device->binding);
}

static void set_counted(struct member* member, bool is_counted) {
  pthread_mutex_lock(&member->device.control_lock);
  member->device.is_started = is_counted;
  member->device.earlier_losses = member->device.losses;
  pthread_mutex_unlock(&member->device.control_lock);
}

/// Closes a device that is not in the bonding device, and that no worker uses.
static void close_member(struct member* member) {
  struct weft_dpdk_port* device = &member->device;
  if (device->info.device) {
    struct rte_ether_addr address = ether_address(member->own_mac);
    if (!is_removed(device))
      rte_eth_dev_default_mac_addr_set(device->id, &address);
    rte_eth_dev_stop(device->id);
    device_close(device);
  }
  device->needs_reset = device->is_removed = false;
  member->phase = closed;
}

static bool open_member(struct member* member, char* sentence) {
  if (!device_open(&member->device, sentence))
    return false;
  member->own_mac = device_mac(&member->device);
  link_watch(&member->device);
  return true;
}

/// Only NICs filter by address: a virtual device may not know its own.
static void set_filter(const struct weft_dpdk_port* port, uint16_t id) {
  if (bond_model(port)->is_pci)
    rte_eth_allmulticast_enable(id);
  else
    rte_eth_promiscuous_enable(id);
}

static void mark_running(const struct weft_dpdk_port* port, struct member* member) {
  set_filter(port, member->device.id);
  set_counted(member, true);
  atomic_store(&member->running_id, member->device.id);
}

/// Adds an open device to the bonding device, which starts the member if the bond is started.
static bool join(struct weft_dpdk_port* port, struct member* member, char* sentence) {
  struct weft_dpdk_port* device = &member->device;
  if (strcmp(device->info.driver_name, port->driver_name) != 0)
    return fail(sentence, "%s has the driver %s; the members of this bond need %s", device->name,
                device->info.driver_name, port->driver_name);
  // LACP takes its system ID from a member's address. If those differed, the loss of that member
  // would make all others negotiate again.
  struct rte_ether_addr address = ether_address(port->mac);
  if (member->own_mac != port->mac && rte_eth_dev_default_mac_addr_set(device->id, &address) != 0)
    return fail(sentence, "%s refuses the bond's MAC address; permit a change of its address",
                device->name);
  if (rte_eth_bond_member_add(port->id, device->id) != 0)
    return fail(sentence, "%s cannot join the bond; check its MTU and its number of queues",
                device->name);
  member->phase = joined;
  if (port->is_started)
    mark_running(port, member);
  return true;
}

/// Opens a member and adds it, or records why not.
static void try_to_join(struct weft_dpdk_port* port, struct member* member) {
  char sentence[WEFT_DPDK_SENTENCE_LENGTH];
  if ((member->device.info.device || open_member(member, sentence)) && join(port, member, sentence))
    return;
  close_member(member);
  set_failure(port, member, sentence);
}

/// Takes a member out of the bonding device. Workers may use the member until `is_unused`.
static void begin_to_leave(struct weft_dpdk_port* port, struct member* member) {
  set_failure(port, member, "the device was removed or reset");
  set_counted(member, false);
  atomic_store(&member->running_id, -1);
  rte_eth_bond_member_remove(port->id, member->device.id);
  member->phase = leaving;
  // The driver falls back to its preferred member when all links are down, so that one must exist.
  if (joined_count(port->bond) > 0)
    rte_eth_bond_primary_set(port->id, (uint16_t)rte_eth_bond_primary_get(port->id));
  atomic_thread_fence(memory_order_seq_cst);
  for (uint32_t number = 0; number < port->queue_count; number++)
    member->polls[number] = atomic_load(&port->bond->queues[number].poll_count);
}

/// Whether each queue is stopped, or has made a whole poll since the member began to leave. A bond
/// without members still polls its last one, until weftd stops the queues for lack of a link.
static bool is_unused(struct weft_dpdk_port* port, const struct member* member) {
  for (uint32_t number = 0; number < port->queue_count; number++) {
    const uint64_t polls = atomic_load(&port->bond->queues[number].poll_count);
    const bool has_moved_on = joined_count(port->bond) > 0 && polls >= member->polls[number] + 2;
    if (!has_moved_on && atomic_load(&port->queues[number].is_admitted))
      return false;
  }
  return true;
}

// --- Following the members

static bool is_lost(struct weft_dpdk_port* device) {
  pthread_mutex_lock(&device->link_lock);
  const bool is_lost = device->needs_reset || is_removed(device);
  pthread_mutex_unlock(&device->link_lock);
  return is_lost;
}

static enum weft_dpdk_member_state state_of(const struct weft_dpdk_port* port, uint16_t id) {
  uint16_t linked[RTE_MAX_ETHPORTS];
  bool has_link = false;
  for (int left = rte_eth_bond_active_members_get(port->id, linked, RTE_DIM(linked)); left > 0;)
    has_link |= linked[--left] == id;
  if (!has_link)
    return weft_dpdk_member_down;
  if (!port->bond->uses_lacp)
    return id == rte_eth_bond_primary_get(port->id) ? weft_dpdk_member_active
                                                    : weft_dpdk_member_backup;
  struct rte_eth_bond_8023ad_member_info lacp;
  return rte_eth_bond_8023ad_member_info(port->id, id, &lacp) == 0 &&
                 lacp.actor_state & STATE_DISTRIBUTING
             ? weft_dpdk_member_active
             : weft_dpdk_member_negotiating;
}

static void follow_active_member(struct weft_dpdk_port* port, int active_id) {
  struct bond* bond = port->bond;
  if (active_id != bond->active_id && active_id >= 0) {
    // A member that returns stays a backup, because each change loses frames.
    rte_eth_bond_primary_set(port->id, (uint16_t)active_id);
    bond->announcements_left = ANNOUNCEMENT_COUNT;
  }
  bond->active_id = active_id;
  if (bond->announcements_left > 0 && !atomic_exchange(&bond->is_announcement_due, true))
    bond->announcements_left--;
}

static void read_states(struct weft_dpdk_port* port) {
  int active_id = -1;
  FOREACH_MEMBER(member, port->bond) {
    if (member->phase != joined)
      continue;
    const enum weft_dpdk_member_state state = state_of(port, member->device.id);
    if (state == weft_dpdk_member_active)
      active_id = member->device.id;
    pthread_mutex_lock(&port->link_lock);
    member->state = state;
    pthread_mutex_unlock(&port->link_lock);
  }
  if (!port->bond->uses_lacp)
    follow_active_member(port, active_id);
}

static void change(struct weft_dpdk_port* port, struct member* member,
                   void (*step)(struct weft_dpdk_port*, struct member*)) {
  eal_begin();
  step(port, member);
  eal_end();
}

static void finish_leaving(struct weft_dpdk_port* port, struct member* member) {
  close_member(member);
}

static void* watch(void* context) {
  struct weft_dpdk_port* port = context;
  struct bond* bond = port->bond;
  pthread_setname_np(pthread_self(), "weft-dpdk-bond");
  for (unsigned tick = 1; !atomic_load(&bond->is_halted); tick++, usleep(TICK_MICROSECONDS)) {
    bool is_any_leaving = false;
    FOREACH_MEMBER(member, bond) {
      if (member->phase == joined && is_lost(&member->device))
        change(port, member, begin_to_leave);
      is_any_leaving |= member->phase == leaving;
    }
    read_states(port);
    // Closing a removed NIC can take many seconds, so a failover is announced first.
    const bool may_close = bond->announcements_left == 0 || bond->active_id < 0;
    FOREACH_MEMBER(member, bond) {
      if (member->phase == leaving && may_close && is_unused(port, member))
        change(port, member, finish_leaving);
      else if (member->phase == closed && !is_any_leaving && tick % TICKS_BETWEEN_PROBES == 0)
        change(port, member, try_to_join);
    }
  }
  return NULL;
}

// --- Opening and closing

static bool name_members(struct weft_dpdk_port* port, const char* list, char* sentence) {
  struct bond* bond = port->bond;
  for (; *list && bond->member_count < RTE_DIM(bond->members); list += strspn(list, " ")) {
    struct member* member = &bond->members[bond->member_count++];
    struct weft_dpdk_port* device = &member->device;
    snprintf(device->name, sizeof device->name, "%.*s", (int)strcspn(list, ", "), list);
    device->is_pci = is_pci_address(device->name);
    device->event = -1;
    pthread_mutex_init(&device->control_lock, NULL);
    pthread_mutex_init(&device->link_lock, NULL);
    member->running_id = -1;
    device->devargs = strndup(list, strcspn(list, " "));
    if (!device->devargs)
      return fail(sentence, "no memory is left for %s", device->name);
    list += strlen(device->devargs);
  }
  return true;
}

/// Opens the first member that is available.
static bool open_model(struct weft_dpdk_port* port, char* sentence) {
  struct bond* bond = port->bond;
  for (; bond->model < bond->member_count; bond->model++)
    if (open_member(&bond->members[bond->model], bond->members[bond->model].failure))
      return true;
  snprintf(sentence, WEFT_DPDK_SENTENCE_LENGTH, "no member of the bond can be opened: %.700s",
           bond->members[0].failure);
  return false;
}

static bool create_device(struct weft_dpdk_port* port, char* sentence) {
  const int node = eal_has_huge_pages ? rte_eth_dev_socket_id(bond_model(port)->id) : SOCKET_ID_ANY;
  const int id = rte_eth_bond_create(
      DEVICE_NAME, port->bond->uses_lacp ? BONDING_MODE_8023AD : BONDING_MODE_ACTIVE_BACKUP,
      (uint8_t)(node >= 0 ? node : rte_socket_id_by_idx(0)));
  if (id < 0)
    return fail(sentence, "DPDK cannot create a bond; raise dpdk.memory, or name fewer devices");
  port->id = (uint16_t)id;
  struct rte_ether_addr address = ether_address(port->mac);
  rte_eth_bond_mac_address_set(port->id, &address);
  // The default hashes only MAC addresses, which are the same for all hosts behind a router.
  rte_eth_bond_xmit_policy_set(port->id, BALANCE_XMIT_POLICY_LAYER34);
  return true;
}

bool bond_open(struct weft_dpdk_port* port, const struct weft_dpdk_request* request,
               char* sentence) {
  struct bond* bond = port->bond = aligned_alloc(RTE_CACHE_LINE_SIZE, sizeof *bond);
  if (!bond)
    return fail(sentence, "no memory is left for %s", port->name);
  memset(bond, 0, sizeof *bond);
  bond->uses_lacp = request->uses_lacp;
  bond->vlan = request->vlan;
  bond->active_id = -1;
  port->id = RTE_MAX_ETHPORTS;
  if (!name_members(port, request->members, sentence) || !open_model(port, sentence))
    return false;
  struct member* model = &bond->members[bond->model];
  port->driver_name = model->device.info.driver_name;
  port->mac = port->mac ?: model->own_mac;
  if (!create_device(port, sentence) || !join(port, model, sentence))
    return false;
  for (uint32_t number = bond->model + 1; number < bond->member_count; number++)
    try_to_join(port, &bond->members[number]);
  return rte_eth_dev_info_get(port->id, &port->info) == 0 ||
         fail(sentence, "DPDK cannot describe the bond's members");
}

/// Whether the buffers that LACP allocates for each member will fit. The driver aborts if not.
static bool has_room_for_lacp(const struct weft_dpdk_port* port) {
  enum { buffer_length = 512, overhead = 256 * 1024 };
  const size_t of_member = (size_t)port->queue_count * port->tx_ring_length * buffer_length;
  void* room = rte_malloc(NULL, port->bond->member_count * (of_member + overhead), 0);
  const bool has_room = room != NULL;
  rte_free(room);
  return has_room;
}

bool bond_prepare(struct weft_dpdk_port* port, char* sentence) {
  bool is_prepared = !port->bond->uses_lacp || has_room_for_lacp(port);
  for (uint16_t number = 0; number < port->queue_count && is_prepared; number++) {
    struct bond_queue* queue = &port->bond->queues[number];
    queue->callback = rte_eth_add_rx_callback(port->id, number, after_poll, port);
    is_prepared = queue->callback != NULL;
  }
  return is_prepared || fail(sentence, "DPDK has no memory left for the bond; raise %s",
                             eal_has_huge_pages ? "vm.nr_hugepages" : "dpdk.memory");
}

bool bond_watch(struct weft_dpdk_port* port, char* sentence) {
  struct bond* bond = port->bond;
  set_filter(port, port->id);
  FOREACH_MEMBER(member, bond) if (member->phase == joined) mark_running(port, member);
  read_states(port);
  const int error = pthread_create(&bond->thread, NULL, watch, port);
  bond->is_watched = error == 0;
  return error == 0 || fail(sentence, "the bond's thread cannot start: %s", strerror(error));
}

void bond_halt(struct weft_dpdk_port* port) {
  atomic_store(&port->bond->is_halted, true);
  if (port->bond->is_watched)
    pthread_join(port->bond->thread, NULL);
}

void bond_close(struct weft_dpdk_port* port) {
  struct bond* bond = port->bond;
  for (uint16_t number = 0; number < port->queue_count; number++) {
    const struct rte_eth_rxtx_callback* callback = bond->queues[number].callback;
    if (callback && rte_eth_remove_rx_callback(port->id, number, callback) == 0)
      rte_free((void*)callback);
  }
  // Closing the bonding device takes its members out.
  if (port->id < RTE_MAX_ETHPORTS) {
    rte_eth_dev_close(port->id);
    rte_eth_bond_free(DEVICE_NAME);
  }
  FOREACH_MEMBER(member, bond) {
    close_member(member);
    free(member->device.devargs);
  }
  free(bond);
  port->bond = NULL;
  port->info.device = NULL;
}

// --- Reports

enum weft_dpdk_member_state bond_member(struct weft_dpdk_port* port, uint32_t number,
                                        char* sentence) {
  sentence[0] = 0;
  if (!port->bond || number >= port->bond->member_count)
    return weft_dpdk_member_missing;
  const struct member* member = &port->bond->members[number];
  pthread_mutex_lock(&port->link_lock);
  const enum weft_dpdk_member_state state = member->state;
  if (state == weft_dpdk_member_missing)
    memcpy(sentence, member->failure, sizeof member->failure);
  pthread_mutex_unlock(&port->link_lock);
  return state;
}

void bond_losses(struct weft_dpdk_port* port, struct weft_dpdk_losses* losses) {
  *losses = (struct weft_dpdk_losses){0};
  FOREACH_MEMBER(member, port->bond) {
    struct weft_dpdk_losses own;
    port_losses(&member->device, &own);
    losses->ring_full += own.ring_full;
    losses->no_buffer += own.no_buffer;
    losses->receive_errors += own.receive_errors;
    losses->transmit_errors += own.transmit_errors;
  }
}
