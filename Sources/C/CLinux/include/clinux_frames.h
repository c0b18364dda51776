// SPDX-License-Identifier: Apache-2.0
//
// Sending many Ethernet frames at once through a packet socket. Functions return 0 or more, or a
// negated errno.
#pragma once

#include <stddef.h>
#include <stdint.h>

/// Opens a send-only packet socket with PACKET_QDISC_BYPASS.
int clinux_open_frame_sender(void);

/// Sends up to 64 contiguous frames of `length` bytes without blocking. Returns the number sent, or
/// an error if the first frame fails.
int clinux_send_burst(int descriptor, int interface_index, const void* frames, size_t length,
                      size_t count);
