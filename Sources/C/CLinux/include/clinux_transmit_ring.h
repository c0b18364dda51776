// SPDX-License-Identifier: Apache-2.0
//
// A PACKET_TX_RING for GSO packets, whose payload the NIC reads in place. Only one thread may use a
// ring.

#pragma once

#include "clinux_segments.h"

struct clinux_transmit_ring;

/// Returns NULL and sets errno on failure.
struct clinux_transmit_ring* clinux_open_transmit_ring(int interface_index);

void clinux_close_transmit_ring(struct clinux_transmit_ring* ring);

/// Returns the address for the payload of the next packet, or NULL if the packet does not fit a
/// slot or the kernel still uses the slot.
uint8_t* clinux_transmit_ring_payload(struct clinux_transmit_ring* ring, size_t header_length,
                                      size_t payload_length);

/// Sends a packet that consists of two vectors: its headers, and a payload at the address above.
///
/// Returns false for any other packet, and if the kernel rejects the packet. The payload is then
/// unchanged.
bool clinux_transmit_ring_send(struct clinux_transmit_ring* ring, const struct iovec* vectors,
                               const struct clinux_sent_segment* segment);
