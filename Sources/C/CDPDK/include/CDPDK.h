// SPDX-License-Identifier: Apache-2.0
//
// Loads libweft-dpdk.so, and calls those of its functions that workers need.

#pragma once

#include "weft_dpdk.h"

/// Writes the library's path into PATH_MAX bytes: that of WEFT_DPDK_LIBRARY, else the first that is
/// there of beside this program, its ../lib/weft, and /usr/lib/weft.
void cdpdk_find(char* path);

/// The library, which stays loaded; null and a sentence if it cannot be.
const struct weft_dpdk* cdpdk_load(char* sentence);

// As in `struct weft_dpdk`, once it is loaded.

void cdpdk_enter(struct weft_dpdk_queue*, struct weft_dpdk_chunks*);
uint32_t cdpdk_receive(struct weft_dpdk_queue*, struct weft_dpdk_chunks*, void* frames,
                       struct weft_dpdk_offload*, struct weft_dpdk_receipt*);
int cdpdk_send(struct weft_dpdk_queue*, struct weft_dpdk_chunks*, const void* frames,
               uint32_t count);
int cdpdk_send_pieces(struct weft_dpdk_queue*, struct weft_dpdk_chunks*, const void* pieces,
                      uint32_t count, const struct weft_dpdk_offload*);
