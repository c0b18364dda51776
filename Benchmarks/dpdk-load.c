// SPDX-License-Identifier: Apache-2.0
//
// pktbench's load program with DPDK's drivers at both ports of the switch. pktbench builds it when
// it is needed, together with Sources/CLaboratory/load*.c, so that Weft builds without DPDK.
//
//     dpdk-load EAL-ARGUMENTS      with two --vdev: where frames enter the switch, and leave it

#include "Sources/CLaboratory/load.h"

#include <rte_eal.h>
#include <rte_errno.h>
#include <rte_ethdev.h>
#include <unistd.h>

struct device {
  struct load_port port;
  uint16_t number;
  /// Each port has buffers of its own to send, so that their payload is written only once.
  struct rte_mempool* pool;
  struct rte_mbuf *claimed[LOAD_BURST], *received[LOAD_BURST];
};

static struct rte_mempool* receiving;

static bool claim(struct load_port* port, uint8_t** buffers, unsigned count) {
  struct device* device = (struct device*)port;
  // Drivers change nothing in an mbuf that they send, so none has to be reset.
  if (rte_mempool_get_bulk(device->pool, (void**)device->claimed, count) != 0)
    return false;
  for (unsigned index = 0; index < count; index++)
    buffers[index] = rte_pktmbuf_mtod(device->claimed[index], uint8_t*);
  return true;
}

static unsigned send_claimed(struct load_port* port, unsigned count, uint32_t length) {
  struct device* device = (struct device*)port;
  for (unsigned index = 0; index < count; index++)
    device->claimed[index]->pkt_len = device->claimed[index]->data_len = length;
  unsigned taken = rte_eth_tx_burst(device->number, 0, device->claimed, count);
  if (taken < count)
    rte_mempool_put_bulk(device->pool, (void**)device->claimed + taken, count - taken);
  return taken;
}

static unsigned receive(struct load_port* port, const uint8_t** frames, uint32_t* lengths) {
  struct device* device = (struct device*)port;
  unsigned count = rte_eth_rx_burst(device->number, 0, device->received, LOAD_BURST);
  for (unsigned index = 0; index < count; index++) {
    struct rte_mbuf* mbuf = device->received[index];
    if (unlikely(mbuf->nb_segs != 1))
      load_fail("a frame of %u bytes came in %u buffers", mbuf->pkt_len, mbuf->nb_segs);
    frames[index] = rte_pktmbuf_mtod(mbuf, uint8_t*);
    lengths[index] = mbuf->pkt_len;
  }
  return count;
}

static void release(struct load_port* port, unsigned count) {
  rte_mempool_put_bulk(receiving, (void**)((struct device*)port)->received, count);
}

static void fill(struct rte_mempool* pool, void* unused, void* mbuf, unsigned index) {
  load_fill(rte_pktmbuf_mtod((struct rte_mbuf*)mbuf, uint8_t*));
}

static struct rte_mempool* make_pool(const char* name) {
  struct rte_mempool* pool = rte_pktmbuf_pool_create(name, 4 * load_ring() - 1, 256, 0,
                                                     RTE_MBUF_DEFAULT_BUF_SIZE, SOCKET_ID_ANY);
  if (!pool)
    load_fail("no memory for buffers: %s", rte_strerror(rte_errno));
  rte_mempool_obj_iter(pool, fill, NULL);
  return pool;
}

static void start(uint16_t number) {
  struct rte_eth_conf configuration = {0};
  struct rte_eth_link link = {0};
  // A zero-copy client of memif closes DPDK's own file of huge pages once it is connected, and the
  // next port would have none to hand over. So it is put back.
  int file = rte_memseg_get_fd(rte_mem_virt2memseg(receiving, NULL)), kept = dup(file);
  if (rte_eth_dev_configure(number, 1, 1, &configuration) != 0 ||
      rte_eth_rx_queue_setup(number, 0, load_ring(), SOCKET_ID_ANY, NULL, receiving) != 0 ||
      rte_eth_tx_queue_setup(number, 0, load_ring(), SOCKET_ID_ANY, NULL) != 0 ||
      rte_eth_dev_start(number) != 0)
    load_fail("DPDK's port %u does not start", number);
  for (int tries = 0; rte_eth_link_get_nowait(number, &link) != 0 || !link.link_status; tries++) {
    if (tries == 10000)
      load_fail("the link of DPDK's port %u stays down", number);
    usleep(1000);
  }
  dup2(kept, file);
  close(kept);
}

int main(int count, char** arguments) {
  static struct device devices[2];
  if (rte_eal_init(count, arguments) < 0 || rte_eth_dev_count_avail() != 2)
    load_fail("DPDK does not start with two ports");
  // All memory is there before a port hands it over.
  receiving = make_pool("receiving");
  for (uint16_t number = 0; number < 2; number++)
    devices[number] = (struct device){
        {claim, send_claimed, receive, release}, number, make_pool(number ? "back" : "forth")};
  start(1);
  start(0);
  load_serve(&devices[0].port, &devices[1].port);
  _exit(0);
}
