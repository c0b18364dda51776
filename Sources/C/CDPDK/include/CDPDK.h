// SPDX-License-Identifier: Apache-2.0
//
// Loads libweft-dpdk.so at run time, so that weftd does not link against DPDK, and wraps the
// library functions that worker threads call.

#pragma once

#include "weft_dpdk.h"

/// Writes the library's path to a PATH_MAX buffer. Tries WEFT_DPDK_LIBRARY, the executable's
/// directory, its ../lib/weft, then /usr/lib/weft.
void cdpdk_find(char* path);

/// Loads the library permanently. On failure, returns NULL with an error message in `sentence`.
const struct weft_dpdk* cdpdk_load(char* sentence);
/// Returns the library if it has been loaded, and otherwise NULL.
const struct weft_dpdk* cdpdk_loaded(void);

// Wrappers for `struct weft_dpdk`. The library must be loaded.

void cdpdk_enter(struct weft_dpdk_queue*, struct weft_dpdk_chunks*);
void cdpdk_ask_for_kicks(struct weft_dpdk_queue*, bool wants_kicks);
void cdpdk_clear_kicks(struct weft_dpdk_queue*);
bool cdpdk_is_quiet(struct weft_dpdk_queue*);
uint32_t cdpdk_receive(struct weft_dpdk_queue*, struct weft_dpdk_chunks*, void* frames,
                       struct weft_dpdk_offload*, struct weft_dpdk_receipt*);
int cdpdk_send(struct weft_dpdk_queue*, struct weft_dpdk_chunks*, const void* frames,
               uint32_t count);
int cdpdk_send_pieces(struct weft_dpdk_queue*, struct weft_dpdk_chunks*, const void* pieces,
                      uint32_t count, const struct weft_dpdk_offload*);
bool cdpdk_holds_frames(const struct weft_dpdk_queue*);
void cdpdk_leave(struct weft_dpdk_queue*);
