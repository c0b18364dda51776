// SPDX-License-Identifier: Apache-2.0
//
// Opens, starts, resets and closes a device.

#include "library.h"

#include <rte_cycles.h>
#include <rte_dev.h>
#include <rte_errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

/// Extra buffers for driver caches and the current burst, beyond the ring sizes.
#define SPARE_BUFFERS 128

static uint32_t workers_of(const struct weft_dpdk_port* port) {
  return RTE_MIN(port->queue_count, eal_options.worker_count);
}

/// Returns the NUMA node for the device's memory. There is no choice without huge pages.
static int node_of(const struct weft_dpdk_port* port) {
  if (port->bond)
    return node_of(bond_model(port));
  return port->is_pci && eal_has_huge_pages ? rte_eth_dev_socket_id(port->id) : SOCKET_ID_ANY;
}

static bool lack_memory(const struct weft_dpdk_port* port, char* sentence) {
  return fail(sentence, "DPDK has no memory left for %s; %s", port->name,
              eal_has_huge_pages ? "raise vm.nr_hugepages, on the NIC's NUMA node"
                                 : "raise dpdk.memory, and restart weftd");
}

// --- Opening

/// Hot-plugs the device and finds its port ID.
static bool probe(struct weft_dpdk_port* port, char* sentence) {
  uint16_t id;
  bool was_there[RTE_MAX_ETHPORTS] = {false};
  if (rte_eth_dev_count_total() >= RTE_MAX_ETHPORTS)
    return fail(sentence, "DPDK takes %d ports, and %s is one more; memif has no such limit",
                RTE_MAX_ETHPORTS, port->name);
  RTE_ETH_FOREACH_DEV(id) was_there[id] = true;
  port->binding = port->is_pci ? pci_binding(port->name) : 0;
  int error = rte_dev_probe(port->devargs);
  port->id = RTE_MAX_ETHPORTS;
  RTE_ETH_FOREACH_DEV(id) if (!was_there[id]) port->id = RTE_MIN(port->id, id);
  if (error == 0 && port->id < RTE_MAX_ETHPORTS &&
      rte_eth_dev_info_get(port->id, &port->info) == 0) {
    if (port->is_pci)
      bars_watch(port);
    return true;
  }
  return fail(sentence,
              "DPDK cannot open %s; check its arguments against DPDK's guide for the driver, that "
              "the driver's package (librte-net-*) is installed%s",
              port->devargs,
              port->is_pci ? ", and that no other process has the NIC; see `weft doctor`" : "");
}

static struct rte_eth_conf rss_configuration(const struct rte_eth_dev_info* info,
                                             uint32_t queue_count) {
  struct rte_eth_conf wanted = {0};
  uint64_t hashed = info->flow_type_rss_offloads &
                    (RTE_ETH_RSS_IP | RTE_ETH_RSS_NONFRAG_IPV4_UDP | RTE_ETH_RSS_NONFRAG_IPV6_UDP |
                     RTE_ETH_RSS_NONFRAG_IPV4_TCP | RTE_ETH_RSS_NONFRAG_IPV6_TCP);
  if (queue_count > 1 && hashed) {
    wanted.rxmode.mq_mode = RTE_ETH_MQ_RX_RSS;
    wanted.rx_adv_conf.rss_conf.rss_hf = hashed;
  }
  return wanted;
}

uint32_t device_queue_count(const struct weft_dpdk_port* port) {
  if (port->bond)
    return RTE_MIN(device_queue_count(bond_model(port)), (uint32_t)port->info.max_rx_queues);
  const struct rte_eth_dev_info* info = &port->info;
  uint32_t offered = RTE_MIN(info->max_rx_queues, info->max_tx_queues);
  // Without RSS, only virtio spreads traffic. Other NICs may advertise queues that they lack.
  bool spreads = info->flow_type_rss_offloads != 0 || !port->is_pci ||
                 strstr(info->driver_name, "virtio") != NULL;
  const uint16_t count = (uint16_t)RTE_MIN(offered, spreads ? eal_options.worker_count : 1);
  if (count == 0 || rte_is_power_of_2(count))
    return count;
  // mana, and vmxnet3 before version 6, accept only a power of two but do not advertise that.
  const struct rte_eth_conf trial = rss_configuration(info, count);
  return rte_eth_dev_configure(port->id, count, count, &trial) == 0 ? count
                                                                    : rte_align32prevpow2(count);
}

/// Returns the number of buffers that one queue needs for receiving.
static uint32_t rx_buffer_count(const struct weft_dpdk_port* port) {
  // vmxnet3 fills a second ring, for the further segments of long frames.
  const uint32_t ring_count = strcmp(port->driver_name, "net_vmxnet3") == 0 ? 2 : 1;
  return ring_count * port->rx_ring_length + SPARE_BUFFERS;
}

/// Returns the number of buffers that one queue pair can hold. NICs free transmitted buffers only
/// when the TX ring is nearly full.
static uint32_t buffer_count(const struct weft_dpdk_port* port) {
  return rx_buffer_count(port) + port->tx_ring_length;
}

/// Maps the workers' chunks for DMA. Returns NULL on success, or the reason for the failure.
static const char* map_chunks(struct weft_dpdk_port* port) {
  for (uint32_t worker = 0; port->is_pci && worker < workers_of(port); worker++) {
    struct chunk_pool* pool = port->queues[worker].chunk_pool;
    // All VFIO devices share one DMA mapping, which DPDK maintains.
    if (port->access == pci_vfio && pool->is_mapped_for_vfio)
      continue;
    if (rte_dev_dma_map(port->info.device, pool->base, pool->iova, chunk_pool_length()))
      return port->access == pci_bifurcated && rte_errno == ENOTSUP
                 ? "its driver cannot map other memory"
                 : "the workers' frames cannot be mapped for the NIC; see to LimitMEMLOCK";
    if (port->access == pci_vfio)
      pool->is_mapped_for_vfio = true;
    else
      port->mapped_count++;
  }
  return NULL;
}

static void unmap_chunks(struct weft_dpdk_port* port) {
  for (; port->mapped_count > 0; port->mapped_count--) {
    const struct chunk_pool* pool = port->queues[port->mapped_count - 1].chunk_pool;
    rte_dev_dma_unmap(port->info.device, pool->base, pool->iova, chunk_pool_length());
  }
}

/// Sets up zero-copy. Returns NULL on success, or the reason why it is unavailable.
static const char* share_chunks(struct weft_dpdk_port* port,
                                const struct weft_dpdk_request* request) {
  // The bonding driver frees LACP frames on DPDK's interrupt thread, which has no chunks.
  if (port->bond)
    return "a bond needs DPDK's own memory";
  if (!port->is_pci)
    return "this virtual device needs DPDK's own memory";
  if (port->is_pci && rte_eal_iova_mode() != RTE_IOVA_VA)
    return "a NIC is used without an IOMMU";
  if (port->is_pci && !eal_options.allows_zero_copy)
    return "dpdk.zero_copy is false";
  if (port->is_pci && strstr(request->devargs, ",mprq_en=") &&
      !strstr(request->devargs, "mprq_en=0"))
    return "mprq_en has it receive into buffers of its own";
  // bnxt would fill a second ring, of four times the length.
  if (strcmp(port->info.driver_name, "net_bnxt") == 0 && port->frame_length_max > 2036)
    return "its driver needs whole buffers for jumbo frames";
  const uint32_t held = port->is_pci ? buffer_count(port) : 0;
  int node = port->is_pci ? rte_eth_dev_socket_id(port->id) : SOCKET_ID_ANY;
  for (uint32_t number = 0; number < port->queue_count; number++) {
    uint32_t worker = number % eal_options.worker_count;
    port->queues[number].chunk_pool = chunk_pool(worker, request->memories[worker], node);
    if (!port->queues[number].chunk_pool)
      return "DPDK has no memory to describe the workers' frames";
    if (port->queues[number].chunk_pool->promised_count + held > eal_options.chunk_count / 2)
      return "other NICs hold many of the workers' frames; raise workers.frames";
  }
  const char* obstacle = map_chunks(port);
  if (obstacle)
    return obstacle;
  port->promised_count = held;
  for (uint32_t number = 0; number < port->queue_count; number++)
    port->queues[number].chunk_pool->promised_count += held;
  return NULL;
}

/// Creates the mempool for copy mode, with one whole frame per buffer.
static bool make_copy_pool(struct weft_dpdk_port* port) {
  enum { cache_length = 128 };
  char name[RTE_MEMPOOL_NAMESIZE];
  snprintf(name, sizeof name, "port%u", port->id);
  // Some NICs round buffer sizes down to 1 KiB, and include two VLAN tags and the CRC.
  uint32_t room = RTE_ALIGN_CEIL(port->frame_length_max + 12, 1024) + RTE_PKTMBUF_HEADROOM;
  room = RTE_MIN(RTE_MAX(room, (uint32_t)RTE_MBUF_DEFAULT_BUF_SIZE), (uint32_t)UINT16_MAX - 127);
  const uint32_t device_count = port->bond ? bond_size(port) : 1;
  uint32_t count = port->queue_count * (device_count * buffer_count(port) + 2 * cache_length);
  port->copy_pool =
      rte_pktmbuf_pool_create(name, count, cache_length, 0, (uint16_t)room, node_of(port));
  return port->copy_pool != NULL;
}

static bool make_queues(struct weft_dpdk_port* port, const struct weft_dpdk_request* request,
                        char* sentence) {
  uint32_t count = device_queue_count(port);
  if (count == 0 || count > WORKER_COUNT_MAX)
    return fail(sentence, "%s has no usable pair of queues", port->name);
  port->queues = aligned_alloc(RTE_CACHE_LINE_SIZE, count * sizeof *port->queues);
  if (!port->queues)
    return lack_memory(port, sentence);
  memset(port->queues, 0, count * sizeof *port->queues);
  port->queue_count = count;
  port->rx_ring_length = (uint16_t)rte_align32prevpow2(RTE_MIN(1024u, eal_options.chunk_count / 8));
  port->tx_ring_length = port->rx_ring_length;
  rte_eth_dev_adjust_nb_rx_tx_desc(port->id, &port->rx_ring_length, &port->tx_ring_length);

  const char* obstacle = share_chunks(port, request);
  if (obstacle)
    unmap_chunks(port);
  if (obstacle && !make_copy_pool(port))
    return lack_memory(port, sentence);
  for (uint32_t number = 0; number < count; number++) {
    struct weft_dpdk_queue* queue = &port->queues[number];
    queue->port_id = port->id;
    queue->number = (uint16_t)number;
    queue->is_underlay = port->is_underlay;
    queue->is_nic = (port->bond ? bond_model(port) : port)->is_pci;
    queue->stagger = STAGGER;
    queue->chunk_pool = obstacle ? NULL : queue->chunk_pool;
    queue->mempool = obstacle ? port->copy_pool : queue->chunk_pool->mempool;
    queue->loan_wanted = obstacle ? 0 : rx_buffer_count(port);
    queue->loan = calloc(queue->loan_wanted + 1, sizeof *queue->loan);
    if (!queue->loan)
      return lack_memory(port, sentence);
  }
  snprintf(sentence, WEFT_DPDK_SENTENCE_LENGTH, "%s%s%s%s%s", port->name,
           port->is_pci ? " by " : "", port->is_pci ? port->info.driver_name : "",
           obstacle ? "; copies, as " : "", obstacle ?: "");
  return true;
}

uint64_t device_mac(const struct weft_dpdk_port* port) {
  struct rte_ether_addr address = {{0}};
  uint64_t mac = 0;
  rte_eth_macaddr_get(port->id, &address);
  for (int place = 0; place < RTE_ETHER_ADDR_LEN; place++)
    mac = mac << 8 | address.addr_bytes[place];
  return mac;
}

struct rte_ether_addr ether_address(uint64_t mac) {
  struct rte_ether_addr address;
  for (int place = 0; place < RTE_ETHER_ADDR_LEN; place++)
    address.addr_bytes[place] = (uint8_t)(mac >> (40 - 8 * place));
  return address;
}

/// Stops the device, after which it accesses no buffers.
static void stop(struct weft_dpdk_port* port) {
  if (port->is_started)
    rte_eth_dev_stop(port->id);
  port->is_started = false;
  for (uint32_t number = 0; number < port->queue_count; number++)
    queue_drain(&port->queues[number]);
}

/// Drops references to the chunks that the workers are about to reclaim.
static void forget_chunks(struct weft_dpdk_port* port) {
  for (uint32_t number = 0; number < port->queue_count; number++) {
    chunk_pool_tidy(&port->queues[number]);
    port->queues[number].owners = NULL;
    port->queues[number].loan_count = 0;
  }
}

void device_close(struct weft_dpdk_port* port) {
  if (port->bond) {
    link_unwatch(port);
    stop(port);
    bond_close(port);
  }
  if (port->info.device) {
    link_unwatch(port);
    stop(port);
    unmap_chunks(port);
    rte_eth_dev_close(port->id);
    rte_dev_remove(port->info.device);
    port->info.device = NULL;
    bars_unwatch(port);
    forget_chunks(port);
  }
  rte_mempool_free(port->copy_pool);
  port->copy_pool = NULL;
}

static void release(struct weft_dpdk_port* port) {
  device_close(port);
  for (uint32_t number = 0; port->promised_count > 0 && number < port->queue_count; number++)
    port->queues[number].chunk_pool->promised_count -= port->promised_count;
  for (uint32_t number = 0; number < port->queue_count; number++)
    free(port->queues[number].loan);
  if (port->event >= 0)
    close(port->event);
  free(port->queues);
  free(port->devargs);
  free(port);
}

bool device_open(struct weft_dpdk_port* port, char* sentence) {
  if (port->is_pci) {
    port->access = pci_access(port->name, sentence);
    if (port->access == pci_unusable)
      return false;
    if (!eal_has_pci ||
        (port->access == pci_physical_addresses && rte_eal_iova_mode() != RTE_IOVA_PA))
      return fail(sentence, "DPDK was started without a NIC such as %s; restart weftd", port->name);
  }
  return probe(port, sentence);
}

static bool take_device(struct weft_dpdk_port* port, const struct weft_dpdk_request* request,
                        char* sentence) {
  port->devargs = strdup(request->devargs);
  if (!port->devargs)
    return fail(sentence, "no memory is left for %s", port->name);
  if (port->event < 0)
    return fail(sentence, "no descriptor is left for %s; raise LimitNOFILE", port->name);
  if (request->members)
    return bond_open(port, request, sentence) && make_queues(port, request, sentence);
  if (!device_open(port, sentence))
    return false;
  port->driver_name = port->info.driver_name;
  // A NIC that returns with another address gets this one, which the tap and the neighbours know.
  port->mac = port->is_pci ? port->mac ?: device_mac(port) : 0;
  return make_queues(port, request, sentence);
}

struct weft_dpdk_port* port_open(const struct weft_dpdk_request* request,
                                 struct weft_dpdk_device* device, char* sentence) {
  struct weft_dpdk_port* port = calloc(1, sizeof *port);
  if (!port) {
    fail(sentence, "no memory is left for %s", request->name);
    return NULL;
  }
  snprintf(port->name, sizeof port->name, "%s", request->name);
  port->is_pci = is_pci_address(port->name);
  port->is_underlay = request->is_underlay;
  port->frame_length_max = request->frame_length_max;
  port->mac = request->mac;
  port->event = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  pthread_mutex_init(&port->control_lock, NULL);
  pthread_mutex_init(&port->link_lock, NULL);
  eal_begin();
  if (take_device(port, request, sentence)) {
    *device = (struct weft_dpdk_device){.queue_count = port->queue_count,
                                        .is_zero_copy = !port->copy_pool,
                                        .keeps_chunks = port->queues[0].loan_wanted > 0,
                                        .mac = port->mac,
                                        .event = port->event};
  } else {
    release(port);
    port = NULL;
  }
  eal_end();
  return port;
}

// --- Starting

static struct rte_eth_conf configuration_of(const struct weft_dpdk_port* port) {
  const struct rte_eth_dev_info* info = &port->info;
  struct rte_eth_conf wanted = rss_configuration(info, port->queue_count);
  // RX scatter and multi-segment TX disable some drivers' fast paths, so enable them only if
  // needed.
  int room = rte_pktmbuf_data_room_size(port->queues[0].mempool) - RTE_PKTMBUF_HEADROOM;
  bool is_long = (int)port->frame_length_max + 12 > RTE_ALIGN_FLOOR(room, 1024);
  wanted.rxmode.mtu = port->frame_length_max - RTE_ETHER_HDR_LEN;
  wanted.rxmode.offloads = info->rx_offload_capa & (RTE_ETH_RX_OFFLOAD_CHECKSUM |
                                                    (is_long ? RTE_ETH_RX_OFFLOAD_SCATTER : 0));
  wanted.txmode.offloads = is_long ? info->tx_offload_capa & RTE_ETH_TX_OFFLOAD_MULTI_SEGS : 0;
  wanted.intr_conf.rmv = (*info->dev_flags & RTE_ETH_DEV_INTR_RMV) != 0;
  return wanted;
}

/// Enables all-multicast mode on an underlay NIC, and promiscuous mode on other devices.
static void set_filter(const struct weft_dpdk_port* port) {
  bool is_filtering = port->is_underlay && port->is_pci;
  if (is_filtering && port->mac && port->mac != device_mac(port)) {
    struct rte_ether_addr address = ether_address(port->mac);
    is_filtering = rte_eth_dev_default_mac_addr_set(port->id, &address) == 0;
  }
  // Ignore errors: a VF may be denied both modes but still receives its own unicast.
  if (is_filtering)
    rte_eth_allmulticast_enable(port->id);
  else
    rte_eth_promiscuous_enable(port->id);
}

static bool set_up(struct weft_dpdk_port* port, char* sentence) {
  const struct rte_eth_conf configuration = configuration_of(port);
  const uint16_t count = (uint16_t)port->queue_count;
  if (configuration.rxmode.mtu > port->info.max_mtu)
    return fail(sentence, "%s takes an MTU of %u at most, and %u is asked for", port->name,
                port->info.max_mtu, configuration.rxmode.mtu);
  for (uint16_t number = 0; number < count; number++)
    if (port->queues[number].loan_count < port->queues[number].loan_wanted)
      return fail(sentence, "a worker has too few frames left for %s; raise workers.frames",
                  port->name);
  link_watch(port);
  int error = rte_eth_dev_configure(port->id, count, count, &configuration);
  // Some drivers, such as ena, apply the MTU only here. Others reject the call but do not need it.
  if (error == 0 && port->is_pci)
    rte_eth_dev_set_mtu(port->id, (uint16_t)configuration.rxmode.mtu);
  uint16_t receiving_length = port->rx_ring_length, sending_length = port->tx_ring_length;
  rte_eth_dev_adjust_nb_rx_tx_desc(port->id, &receiving_length, &sending_length);
  unsigned node = (unsigned)node_of(port);
  for (uint16_t number = 0; number < count && error == 0; number++)
    error = rte_eth_rx_queue_setup(port->id, number, receiving_length, node, NULL,
                                   port->queues[number].mempool)
                ?: rte_eth_tx_queue_setup(port->id, number, sending_length, node, NULL);
  if (error == 0 && port->bond && !bond_prepare(port, sentence))
    return false;
  error = error ?: rte_eth_dev_start(port->id);
  if (error == -ENOMEM && port->copy_pool)
    return lack_memory(port, sentence);
  if (error != 0)
    return fail(sentence, "DPDK cannot start %s; check its arguments%s", port->name,
                port->copy_pool ? ", and its MTU" : ", and its MTU, or try dpdk.zero_copy = false");
  port->is_started = true;
  if (port->bond)
    return bond_watch(port, sentence);
  set_filter(port);
  return true;
}

bool port_start(struct weft_dpdk_port* port, char* sentence) {
  eal_begin();
  pthread_mutex_lock(&port->control_lock);
  starting_port = port;
  bool is_started = set_up(port, sentence);
  starting_port = NULL;
  pthread_mutex_unlock(&port->control_lock);
  eal_end();
  return is_started;
}

// --- Resetting

/// Connects the port's queues to its device, which was probed again.
static bool restore_queues(struct weft_dpdk_port* port, char* sentence) {
  if (strcmp(port->info.driver_name, port->driver_name) != 0 ||
      device_queue_count(port) < port->queue_count)
    return fail(sentence, "%s is now another model or has fewer queues; restart weftd", port->name);
  const bool copies = !port->queues[0].chunk_pool;
  if (copies && !make_copy_pool(port))
    return lack_memory(port, sentence);
  const char* obstacle = copies ? NULL : map_chunks(port);
  if (obstacle)
    return fail(sentence, "%s", obstacle);
  for (uint32_t number = 0; number < port->queue_count; number++) {
    port->queues[number].port_id = port->id;
    if (copies)
      port->queues[number].mempool = port->copy_pool;
  }
  return true;
}

/// Undoes `device_close`, if the device is available.
static bool reopen(struct weft_dpdk_port* port, char* sentence) {
  if (port->is_pci) {
    const enum pci_access access = pci_access(port->name, sentence);
    if (access == pci_unusable)
      return false;
    if (access != port->access)
      return fail(sentence, "%s has another kernel driver; bind it as before, or restart weftd",
                  port->name);
  }
  if (probe(port, sentence) && restore_queues(port, sentence))
    return true;
  device_close(port);
  return false;
}

/// Calls `reopen` at most once a second, because a probe delays all other control calls.
static bool reopen_if_due(struct weft_dpdk_port* port, char* sentence) {
  bool is_open = false;
  if (rte_get_timer_cycles() >= port->reopen_time) {
    port->reopen_failure[0] = 0;
    is_open = reopen(port, port->reopen_failure);
    port->reopen_time = rte_get_timer_cycles() + rte_get_timer_hz();
  }
  snprintf(sentence, WEFT_DPDK_SENTENCE_LENGTH,
           "the device was removed or has failed, and is reopened when it returns%s%.680s",
           port->reopen_failure[0] ? ": " : "", port->reopen_failure);
  return is_open;
}

bool port_reset(struct weft_dpdk_port* port, char* sentence) {
  eal_begin();
  pthread_mutex_lock(&port->control_lock);
  stop(port);
  pthread_mutex_lock(&port->link_lock);
  const bool is_present = port->info.device && !port->is_removed;
  port->needs_reset = port->is_removed = false;
  pthread_mutex_unlock(&port->link_lock);
  bool is_reset = is_present && rte_eth_dev_reset(port->id) == 0;
  port->earlier_losses = port->losses;
  if (is_reset) {
    // Only some drivers restart their statistics by themselves.
    rte_eth_stats_reset(port->id);
    forget_chunks(port);
  } else {
    device_close(port);
    is_reset = reopen_if_due(port, sentence);
  }
  pthread_mutex_unlock(&port->control_lock);
  eal_end();
  return is_reset;
}

// --- Counters and closing

static void read_losses(struct weft_dpdk_port* port, struct weft_dpdk_losses* losses) {
  struct rte_eth_stats counts;
  const struct weft_dpdk_losses* earlier = &port->earlier_losses;
  pthread_mutex_lock(&port->control_lock);
  // The registers of a removed NIC hold no valid counts.
  if (port->is_started && rte_eth_stats_get(port->id, &counts) == 0 &&
      (!port->is_pci || pci_binding(port->name) == port->binding))
    port->losses =
        (struct weft_dpdk_losses){.ring_full = earlier->ring_full + counts.imissed,
                                  .no_buffer = earlier->no_buffer + counts.rx_nombuf,
                                  .receive_errors = earlier->receive_errors + counts.ierrors,
                                  .transmit_errors = earlier->transmit_errors + counts.oerrors};
  *losses = port->losses;
  pthread_mutex_unlock(&port->control_lock);
}

void port_losses(struct weft_dpdk_port* port, struct weft_dpdk_losses* losses) {
  if (port->bond)
    bond_losses(port, losses);
  else
    read_losses(port, losses);
  for (uint32_t number = 0; number < port->queue_count; number++)
    losses->receive_errors += atomic_load(&port->queues[number].drained_count);
}

void port_close(struct weft_dpdk_port* port) {
  if (port->bond)
    bond_halt(port);
  eal_begin();
  release(port);
  eal_end();
}
