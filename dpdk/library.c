// SPDX-License-Identifier: Apache-2.0

#include "library.h"

static struct weft_dpdk_queue* port_queue(struct weft_dpdk_port* port, uint32_t number) {
  return number < port->queue_count ? &port->queues[number] : NULL;
}

__attribute__((visibility("default"))) const struct weft_dpdk weft_dpdk = {
    .version = WEFT_DPDK_VERSION,
    .initialise = eal_initialise,
    .open = port_open,
    .queue = port_queue,
    .start = port_start,
    .reset = port_reset,
    .link = link_read,
    .admit = link_admit,
    .losses = port_losses,
    .drain = queue_drain,
    .close = port_close,
    .enter = queue_enter,
    .receive = queue_receive,
    .send = queue_send,
    .send_pieces = queue_send_pieces,
};
