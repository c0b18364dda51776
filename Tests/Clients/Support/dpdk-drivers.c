// SPDX-License-Identifier: Apache-2.0
//
// Tests libweft-dpdk.so against the limits of drivers whose NICs QEMU does not emulate. The device
// is DPDK's net_null. This program interposes on a few ethdev functions to add those limits.

#include "weft_dpdk.h"

#include <dlfcn.h>
#include <rte_cycles.h>
#include <rte_ethdev.h>
#include <rte_timer.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define REAL(function) ((typeof(&function))dlsym(RTLD_NEXT, #function))
#define EXPECT(condition) expect(condition, #condition, __func__)

enum { WORKER_COUNT = 3 };

extern const struct weft_dpdk weft_dpdk;
static char message[WEFT_DPDK_SENTENCE_LENGTH];

static void expect(bool holds, const char* condition, const char* test) {
  if (holds)
    return;
  printf("dpdk-drivers: FAIL: %s: %s (last message: %s)\n", test, condition, message);
  exit(1);
}

// --- The simulated driver

static struct nic {
  const char* driver;
  bool needs_power_of_two, has_watchdog, fails_reset, is_absent;
  uint16_t tx_ring_min;
  uint64_t missed;

  // Recorded from the library's calls.
  uint16_t id;
  bool reports_removal;
  unsigned reset_count, probe_count, rx_descriptors, tx_descriptors;
  struct rte_mempool* pool;
  rte_eth_dev_cb_fn listeners[RTE_ETH_EVENT_MAX];
  void* context;
} nic;

static struct rte_timer watchdog;
static atomic_bool is_hung;

static void raise_event(enum rte_eth_event_type type) {
  if (nic.listeners[type])
    nic.listeners[type](nic.id, type, nic.context, NULL);
}

static void check_health(struct rte_timer* timer, void* unused) {
  if (atomic_exchange(&is_hung, false))
    raise_event(RTE_ETH_EVENT_INTR_RESET);
}

int rte_dev_probe(const char* devargs) {
  nic.probe_count++;
  return nic.is_absent ? -ENODEV : REAL(rte_dev_probe)(devargs);
}

int rte_eth_dev_info_get(uint16_t id, struct rte_eth_dev_info* info) {
  const int error = REAL(rte_eth_dev_info_get)(id, info);
  info->driver_name = nic.driver;
  info->tx_desc_lim.nb_min = nic.tx_ring_min;
  *(uint32_t*)info->dev_flags |= RTE_ETH_DEV_INTR_RMV;
  return error;
}

int rte_eth_dev_callback_register(uint16_t id, enum rte_eth_event_type type,
                                  rte_eth_dev_cb_fn listener, void* context) {
  nic.listeners[type] = listener;
  nic.context = context;
  return 0;
}

int rte_eth_dev_configure(uint16_t id, uint16_t rx, uint16_t tx,
                          const struct rte_eth_conf* wanted) {
  if (nic.needs_power_of_two && !rte_is_power_of_2(rx))
    return -EINVAL;
  nic.reports_removal = wanted->intr_conf.rmv;
  return REAL(rte_eth_dev_configure)(id, rx, tx, wanted);
}

int rte_eth_rx_queue_setup(uint16_t id, uint16_t queue, uint16_t length, unsigned node,
                           const struct rte_eth_rxconf* wanted, struct rte_mempool* pool) {
  nic.rx_descriptors += length;
  nic.pool = pool;
  return REAL(rte_eth_rx_queue_setup)(id, queue, length, node, wanted, pool);
}

int rte_eth_tx_queue_setup(uint16_t id, uint16_t queue, uint16_t length, unsigned node,
                           const struct rte_eth_txconf* wanted) {
  nic.tx_descriptors += length;
  return REAL(rte_eth_tx_queue_setup)(id, queue, length, node, wanted);
}

int rte_eth_dev_start(uint16_t id) {
  nic.id = id;
  if (nic.has_watchdog) {
    rte_timer_subsystem_init();
    rte_timer_reset_sync(&watchdog, rte_get_timer_hz() / 10, PERIODICAL, rte_lcore_id(),
                         check_health, NULL);
  }
  return REAL(rte_eth_dev_start)(id);
}

int rte_eth_dev_reset(uint16_t id) {
  nic.reset_count++;
  return nic.fails_reset ? -EIO : 0;
}

int rte_eth_stats_get(uint16_t id, struct rte_eth_stats* counts) {
  *counts = (struct rte_eth_stats){.imissed = nic.missed};
  return 0;
}

// --- The part of weftd

static struct weft_dpdk_device device;

static struct weft_dpdk_port* open_port(const char* name, struct nic model) {
  nic = model;
  const struct weft_dpdk_request request = {
      .name = name, .devargs = name, .frame_length_max = 1514};
  struct weft_dpdk_port* port = weft_dpdk.open(&request, &device, message);
  EXPECT(port && weft_dpdk.start(port, message));
  return port;
}

static bool needs_reset(struct weft_dpdk_port* port) {
  struct weft_dpdk_link link;
  weft_dpdk.link(port, &link);
  return link.needs_reset;
}

static bool restarts(struct weft_dpdk_port* port) {
  return weft_dpdk.reset(port, message) && weft_dpdk.start(port, message);
}

static bool eventually(bool (*condition)(struct weft_dpdk_port*), struct weft_dpdk_port* port) {
  for (int attempt = 0; attempt < 3000; attempt++, usleep(10 * 1000))
    if (condition(port))
      return true;
  return false;
}

static bool sends(struct weft_dpdk_port* port) {
  static uint8_t chunk[WEFT_DPDK_CHUNK_LENGTH];
  struct weft_dpdk_chunks chunks = {
      .base = chunk, .free = &(uint32_t){0}, .owners = &(uint16_t){0}};
  struct weft_dpdk_link link;
  weft_dpdk.link(port, &link);
  weft_dpdk.admit(port, link.epoch, link.sending_count > 0);
  return weft_dpdk.send(weft_dpdk.queue(port, 0), &chunks, &(struct weft_dpdk_frame){0, 64}, 1) ==
         1;
}

// --- Tests

static void queues_are_a_power_of_two_only_where_required(void) {
  weft_dpdk.close(
      open_port("net_null0", (struct nic){.driver = "net_mana", .needs_power_of_two = true}));
  EXPECT(device.queue_count == 2);
  weft_dpdk.close(open_port("net_null0", (struct nic){.driver = "net_vmxnet3"}));
  EXPECT(device.queue_count == WORKER_COUNT);
}

static void buffers_cover_two_rx_rings_and_a_longer_tx_ring(void) {
  for (uint16_t length = 512; length <= 2048; length *= 4) {
    struct weft_dpdk_port* port =
        open_port("net_null0", (struct nic){.driver = "net_vmxnet3", .tx_ring_min = length});
    EXPECT(nic.tx_descriptors >= WORKER_COUNT * (unsigned)length);
    EXPECT(nic.pool->size >=
           2 * nic.rx_descriptors + nic.tx_descriptors + WORKER_COUNT * WEFT_DPDK_BATCH);
    weft_dpdk.close(port);
  }
}

static void the_watchdog_resets_a_hung_nic_and_a_failed_reset_reopens_it(void) {
  struct weft_dpdk_port* port =
      open_port("net_null0", (struct nic){.driver = "net_ena", .has_watchdog = true});
  for (unsigned round = 1; round <= 2; round++) {
    EXPECT(!needs_reset(port));
    nic.fails_reset = round == 2;
    is_hung = true;
    EXPECT(eventually(needs_reset, port));
    EXPECT(restarts(port) && sends(port));
    EXPECT(nic.reset_count == round && nic.probe_count == round);
  }
  rte_timer_stop_sync(&watchdog);
  weft_dpdk.close(port);
}

static void remove_nic(struct weft_dpdk_port* port) {
  nic.is_absent = true;
  EXPECT(nic.reports_removal);
  raise_event(RTE_ETH_EVENT_INTR_RMV);
  EXPECT(needs_reset(port) && !restarts(port) && strstr(message, "was removed"));
  EXPECT(rte_eth_dev_count_total() == 0 && nic.reset_count == 0);
  EXPECT(needs_reset(port) && !sends(port));
}

static void a_removed_nic_returns_under_another_id_and_keeps_its_counts(void) {
  struct weft_dpdk_losses losses;
  struct weft_dpdk_port* port =
      open_port("net_null0", (struct nic){.driver = "net_mana", .missed = 5});
  weft_dpdk.losses(port, &losses);
  remove_nic(port);
  struct weft_dpdk_port* other =
      open_port("net_null1", (struct nic){.driver = "net_mana", .missed = 2});
  EXPECT(eventually(restarts, port) && nic.id == 1 && sends(other));
  weft_dpdk.close(other);
  weft_dpdk.losses(port, &losses);
  EXPECT(sends(port) && losses.ring_full == 7);
  remove_nic(port);
  weft_dpdk.close(port);
}

static void another_model_is_not_taken_for_the_removed_nic(void) {
  struct weft_dpdk_port* port = open_port("net_null0", (struct nic){.driver = "net_mana"});
  nic.driver = "net_vmxnet3";
  raise_event(RTE_ETH_EVENT_INTR_RMV);
  EXPECT(!restarts(port) && strstr(message, "another model") && rte_eth_dev_count_total() == 0);
  weft_dpdk.close(port);
}

int main(void) {
  const uint32_t cores[WORKER_COUNT] = {1021, 1022, 1023};
  const struct weft_dpdk_options options = {.cores = cores,
                                            .worker_count = WORKER_COUNT,
                                            .chunk_count = 16384,
                                            .device_names = "net_null0"};
  EXPECT(weft_dpdk.initialise(&options, message));
  queues_are_a_power_of_two_only_where_required();
  buffers_cover_two_rx_rings_and_a_longer_tx_ring();
  the_watchdog_resets_a_hung_nic_and_a_failed_reset_reopens_it();
  a_removed_nic_returns_under_another_id_and_keeps_its_counts();
  another_model_is_not_taken_for_the_removed_nic();
  puts("dpdk-drivers: PASS");
}
