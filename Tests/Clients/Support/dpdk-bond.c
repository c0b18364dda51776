// SPDX-License-Identifier: Apache-2.0
//
// Tests the bonds of libweft-dpdk.so with DPDK's bonding driver. The members are net_ring devices.
// This program is the worker on one side of them, and the switch on the other.

#include "weft_dpdk.h"

#include <dlfcn.h>
#include <rte_eth_bond_8023ad.h>
#include <rte_eth_ring.h>
#include <rte_ethdev.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define REAL(function) ((typeof(&function))dlsym(RTLD_NEXT, #function))
#define EXPECT(condition) expect(condition, #condition, __func__)
/// Polls until the condition holds, for at most 30 s.
#define AWAIT(condition)                                                                           \
  for (const time_t end = time(NULL) + 30; !(condition); poll_once(), usleep(1000))                \
  expect(time(NULL) < end, #condition, __func__)

enum { CHUNK_COUNT = 1024, MEMBER_COUNT = 2, VLAN = 100 };

extern const struct weft_dpdk weft_dpdk;
static char message[WEFT_DPDK_SENTENCE_LENGTH];

static void expect(bool holds, const char* condition, const char* test) {
  if (holds)
    return;
  printf("dpdk-drivers: FAIL: %s: %s (last message: %s)\n", test, condition, message);
  exit(1);
}

// --- The NICs

static struct nic {
  struct rte_ring *from_switch, *to_switch;
  atomic_bool is_absent;
  uint16_t id;
  struct rte_ether_addr address;
  rte_eth_dev_cb_fn on_removal;
  void* context;
  /// What the switch has received.
  unsigned data_count, announcement_count;
  struct rte_ether_addr system;
} nics[MEMBER_COUNT];

/// The bond's buffers, into which the NICs receive.
static struct rte_mempool* pool;

static struct nic* nic_with(uint16_t id) {
  char name[RTE_ETH_NAME_MAX_LEN];
  int number;
  const bool is_nic =
      rte_eth_dev_get_name_by_port(id, name) == 0 && sscanf(name, "net_ring_nic%d", &number) == 1;
  return is_nic ? &nics[number] : NULL;
}

int rte_dev_probe(const char* devargs) {
  const int number = devargs[strlen("nic")] - '0';
  struct nic* nic = &nics[number];
  if (nic->is_absent)
    return -ENODEV;
  nic->address = (struct rte_ether_addr){{2, 0, 0, 0, 0, (uint8_t)(number + 1)}};
  nic->id = (uint16_t)rte_eth_from_rings(devargs, &nic->from_switch, 1, &nic->to_switch, 1, 0);
  return 0;
}

int rte_eth_macaddr_get(uint16_t id, struct rte_ether_addr* address) {
  if (!nic_with(id))
    return REAL(rte_eth_macaddr_get)(id, address);
  *address = nic_with(id)->address;
  return 0;
}

int rte_eth_dev_default_mac_addr_set(uint16_t id, struct rte_ether_addr* address) {
  // The bonding driver reads net_ring's own address directly, and that is zero.
  if (!rte_is_zero_ether_addr(address))
    nic_with(id)->address = *address;
  return 0;
}

int rte_eth_dev_callback_register(uint16_t id, enum rte_eth_event_type type,
                                  rte_eth_dev_cb_fn listener, void* context) {
  if (nic_with(id) && type == RTE_ETH_EVENT_INTR_RMV) {
    nic_with(id)->on_removal = listener;
    nic_with(id)->context = context;
  }
  return REAL(rte_eth_dev_callback_register)(id, type, listener, context);
}

int rte_eth_rx_queue_setup(uint16_t id, uint16_t queue, uint16_t length, unsigned node,
                           const struct rte_eth_rxconf* wanted, struct rte_mempool* buffers) {
  pool = buffers;
  return REAL(rte_eth_rx_queue_setup)(id, queue, length, node, wanted, buffers);
}

static void remove_nic(struct nic* nic) {
  nic->is_absent = true;
  nic->on_removal(nic->id, RTE_ETH_EVENT_INTR_RMV, nic->context, NULL);
}

// --- The switch

static const struct rte_ether_addr bond_address = {{2, 0, 0, 0, 0, 1}};
static bool speaks_lacp;
static struct lacpdu_header last_answers[MEMBER_COUNT];

static void deliver(struct nic* nic, const void* frame, uint16_t length) {
  struct rte_mbuf* mbuf = rte_pktmbuf_alloc(pool);
  EXPECT(mbuf);
  memcpy(rte_pktmbuf_append(mbuf, length), frame, length);
  EXPECT(rte_ring_enqueue(nic->from_switch, mbuf) == 0);
}

static void deliver_data(struct nic* nic) {
  deliver(nic, (uint8_t[60]){2, 0, 0, 0, 0, 1, 2, 0, 0, 0, 0, 9, 8, 0}, 60);
}

static void answer(struct nic* nic, const struct lacpdu_header* request) {
  struct lacpdu_header* reply = &last_answers[nic - nics];
  nic->system = request->lacpdu.actor.port_params.system;
  *reply = *request;
  reply->lacpdu.partner.port_params = request->lacpdu.actor.port_params;
  reply->lacpdu.partner.state = request->lacpdu.actor.state;
  reply->lacpdu.actor.port_params.system = (struct rte_ether_addr){{2, 0, 0, 0, 0, 9}};
  reply->lacpdu.actor.state = STATE_LACP_ACTIVE | STATE_AGGREGATION | STATE_SYNCHRONIZATION |
                              STATE_COLLECTING | STATE_DISTRIBUTING;
  if (speaks_lacp)
    deliver(nic, reply, sizeof *reply);
}

static void run_switch(struct nic* nic) {
  for (void* taken; rte_ring_dequeue(nic->to_switch, &taken) == 0; rte_pktmbuf_free(taken)) {
    const uint8_t* frame = rte_pktmbuf_mtod((struct rte_mbuf*)taken, const uint8_t*);
    if (memcmp(frame + 12, "\x88\x09", 2) == 0)
      answer(nic, (const void*)frame);
    else if (memcmp(frame + 12, (uint8_t[]){0x81, 0, 0, VLAN, 0x80, 0x35}, 6) == 0)
      nic->announcement_count += memcmp(frame + 6, &bond_address, sizeof bond_address) == 0;
    else
      nic->data_count++;
  }
}

// --- The part of weftd

static struct weft_dpdk_port* port;
static uint8_t memory[CHUNK_COUNT * WEFT_DPDK_CHUNK_LENGTH];
static uint32_t free_chunks[CHUNK_COUNT];
static uint16_t owners[CHUNK_COUNT];
static struct weft_dpdk_chunks chunks = {.base = memory, .free = free_chunks, .owners = owners};
static unsigned received_count;

static void poll_once(void) {
  struct weft_dpdk_link link;
  weft_dpdk.link(port, &link);
  EXPECT(!link.needs_reset);
  weft_dpdk.admit(port, link.epoch, link.sending_count > 0);
  struct weft_dpdk_frame frames[WEFT_DPDK_BATCH];
  struct weft_dpdk_offload offloads[WEFT_DPDK_BATCH];
  const uint32_t count = weft_dpdk.receive(weft_dpdk.queue(port, 0), &chunks, frames, offloads,
                                           &(struct weft_dpdk_receipt){0});
  for (uint32_t row = 0; row < count; row++)
    free_chunks[chunks.free_count++] = frames[row].address / WEFT_DPDK_CHUNK_LENGTH;
  received_count += count;
  for (int number = 0; number < MEMBER_COUNT; number++)
    run_switch(&nics[number]);
}

/// Sends one datagram of each of 16 flows, and returns how many of them the NIC has carried.
static unsigned carried_by(struct nic* nic) {
  const unsigned before = nic->data_count;
  for (uint8_t flow = 0; flow < 16; flow++) {
    const uint32_t address = free_chunks[--chunks.free_count] * WEFT_DPDK_CHUNK_LENGTH;
    memcpy(memory + address, (uint8_t[60]){[12] = 8, [14] = 0x45, [23] = 17, [35] = flow}, 60);
    EXPECT(weft_dpdk.send(weft_dpdk.queue(port, 0), &chunks, &(struct weft_dpdk_frame){address, 60},
                          1) == 1);
  }
  poll_once();
  return nic->data_count - before;
}

static bool open_bond(bool uses_lacp) {
  const struct weft_dpdk_request request = {.name = "bond",
                                            .devargs = "",
                                            .frame_length_max = 1514,
                                            .is_underlay = true,
                                            .members = "nic0 nic1",
                                            .uses_lacp = uses_lacp,
                                            .vlan = VLAN};
  struct weft_dpdk_device device;
  received_count = 0;
  port = weft_dpdk.open(&request, &device, message);
  return port && !device.is_zero_copy && weft_dpdk.start(port, message);
}

static void close_bond(void) {
  AWAIT(rte_mempool_in_use_count(pool) == 0);
  EXPECT(chunks.free_count == CHUNK_COUNT);
  weft_dpdk.close(port);
  EXPECT(rte_eth_dev_count_total() == 0);
  for (int number = 0; number < MEMBER_COUNT; number++) {
    rte_ring_reset(nics[number].from_switch);
    nics[number].announcement_count = 0;
  }
}

#define ARE(first, second)                                                                         \
  (weft_dpdk.member(port, 0, message) == weft_dpdk_member_##first &&                               \
   weft_dpdk.member(port, 1, message) == weft_dpdk_member_##second)

// --- Tests

static void an_idle_bond_negotiates_and_loses_no_buffer_to_lacp(void) {
  EXPECT(open_bond(true));
  AWAIT(ARE(negotiating, negotiating));
  speaks_lacp = true;
  AWAIT(ARE(active, active));
  EXPECT(carried_by(&nics[0]) == 8 && carried_by(&nics[1]) == 8);
  for (int count = 0; count < 1000; count++, poll_once())
    deliver(&nics[count % 2], &last_answers[count % 2], sizeof *last_answers);
  deliver_data(&nics[0]);
  deliver_data(&nics[1]);
  AWAIT(received_count == 2 && rte_mempool_in_use_count(pool) == 0);

  // The remaining member must not negotiate again, so it needs no partner for that.
  speaks_lacp = false;
  rte_eth_dev_set_link_down(nics[0].id);
  AWAIT(ARE(down, active));
  EXPECT(carried_by(&nics[1]) == 16);
  EXPECT(rte_is_same_ether_addr(&nics[1].address, &nics[1].system));
  EXPECT(rte_is_same_ether_addr(&nics[0].system, &nics[1].system));
  close_bond();
  EXPECT(nics[1].address.addr_bytes[5] == 2);
}

static void a_backup_takes_over_without_old_frames_and_tells_the_switch(void) {
  EXPECT(open_bond(false));
  AWAIT(ARE(active, backup));
  EXPECT(carried_by(&nics[0]) == 16);
  deliver_data(&nics[1]);
  AWAIT(rte_ring_empty(nics[1].from_switch));
  rte_eth_dev_set_link_down(nics[0].id);
  AWAIT(ARE(down, active) && nics[1].announcement_count > 0);
  rte_eth_dev_set_link_up(nics[0].id);
  AWAIT(ARE(backup, active));
  EXPECT(carried_by(&nics[1]) == 16 && received_count == 0);
  close_bond();
}

static void members_are_removed_and_return_while_the_bond_runs(void) {
  nics[0].is_absent = nics[1].is_absent = true;
  EXPECT(!open_bond(false) && strstr(message, "no member") && rte_eth_dev_count_total() == 0);
  nics[0].is_absent = false;
  EXPECT(open_bond(false));
  AWAIT(ARE(active, missing));
  EXPECT(strstr(message, "DPDK cannot open nic1"));
  nics[1].is_absent = false;
  AWAIT(ARE(active, backup));
  remove_nic(&nics[0]);
  AWAIT(ARE(missing, active));
  AWAIT(carried_by(&nics[1]) == 16 && rte_eth_dev_count_total() == 2);
  remove_nic(&nics[1]);
  AWAIT(ARE(missing, missing) && rte_eth_dev_count_total() == 1);
  nics[0].is_absent = false;
  AWAIT(ARE(active, missing));
  poll_once();
  EXPECT(carried_by(&nics[0]) == 16);
  close_bond();
}

int main(void) {
  const struct weft_dpdk_options options = {.cores = &(uint32_t){1023},
                                            .worker_count = 1,
                                            .chunk_count = 16384,
                                            .device_names = "nic0 nic1",
                                            .member_count = MEMBER_COUNT};
  EXPECT(weft_dpdk.initialise(&options, message));
  for (; chunks.free_count < CHUNK_COUNT; chunks.free_count++)
    free_chunks[chunks.free_count] = chunks.free_count;
  nics[0].from_switch = rte_ring_create("from0", 256, 0, 0);
  nics[0].to_switch = rte_ring_create("to0", 256, 0, 0);
  nics[1].from_switch = rte_ring_create("from1", 256, 0, 0);
  nics[1].to_switch = rte_ring_create("to1", 256, 0, 0);
  an_idle_bond_negotiates_and_loses_no_buffer_to_lacp();
  a_backup_takes_over_without_old_frames_and_tells_the_switch();
  members_are_removed_and_return_while_the_bond_runs();
}
