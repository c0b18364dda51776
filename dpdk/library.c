// SPDX-License-Identifier: Apache-2.0

#include "library.h"

static struct weft_dpdk_queue* port_queue(struct weft_dpdk_port* port, uint32_t number) {
  return number < port->queue_count ? &port->queues[number] : NULL;
}

__attribute__((visibility("default"))) const struct weft_dpdk weft_dpdk = {
    .version = WEFT_DPDK_VERSION,
    .initialise = eal_initialise,
    .read_log = eal_read_log,
    .open = port_open,
    .queue = port_queue,
    .start = port_start,
    .reset = port_reset,
    .link = link_read,
    .admit = link_admit,
    .losses = port_losses,
    .member = bond_member,
    .drain = queue_drain,
    .close = port_close,
    .open_guest = guest_open,
    .serve_guest = guest_serve,
    .guest_queue = guest_queue,
    .prepare_worker = guest_prepare_worker,
    .close_guest = guest_close,
    .ask_for_kicks = queue_ask_for_kicks,
    .clear_kicks = queue_clear_kicks,
    .is_quiet = queue_is_quiet,
    .enter = queue_enter,
    .receive = queue_receive,
    .send = queue_send,
    .send_pieces = queue_send_pieces,
    .holds_frames = queue_holds_frames,
    .leave = queue_leave,
};
