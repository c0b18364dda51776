// SPDX-License-Identifier: Apache-2.0
//
// libxdp and libbpf for Swift, with additional helpers for AF_XDP sockets: UMEM registration,
// wakeups, busy polling and statistics.

#pragma once

#include <linux/if_xdp.h>
#include <stdbool.h>
#include <stdint.h>
#include <xdp/xsk.h>

#include "ctraffic.h"
#include "cxdp_programs.h"
#include "cxdp_sysfs.h"

/// The multi-buffer bind flag `XDP_USE_SG` (Linux 6.6), which older headers lack.
#define CXDP_USE_PIECES 16

/// Whether the kernel supports multi-buffer AF_XDP.
bool cxdp_knows_pieces(void);

/// The four rings of one socket, as libxdp describes them.
struct cxdp_rings {
  struct xsk_ring_prod fill;
  struct xsk_ring_cons receive;
  struct xsk_ring_prod transmit;
  struct xsk_ring_cons completion;
};
typedef struct cxdp_rings cxdp_rings;

/// Wraps `xsk_umem__create`, setting close-on-exec and raising RLIMIT_MEMLOCK if necessary.
int cxdp_register_memory(struct xsk_umem** umem, void* memory, uint64_t length,
                         struct xsk_ring_prod* fill, struct xsk_ring_cons* completion,
                         const struct xsk_umem_config* configuration);

/// Opens a close-on-exec AF_XDP socket that shares `umem`. Returns 0 or -errno.
///
/// `rings` must outlive the socket. For a UMEM's first socket, `fill` and `completion` must be the
/// structs it was registered with, and stay alive: given any others, libxdp unmaps the UMEM's rings
/// if binding fails. For later sockets, pass NULL.
int cxdp_open_socket(struct xsk_socket** socket, const char* interface, uint32_t queue,
                     struct xsk_umem* umem, struct xsk_ring_prod* fill,
                     struct xsk_ring_cons* completion, cxdp_rings* rings,
                     const struct xsk_socket_config* configuration);

/// Whether the kernel bound the socket in zero-copy mode.
bool cxdp_is_zero_copy(int descriptor);

/// Raises the TX budget (Linux 6.17) and send buffer so that one wakeup can send a full TX ring.
void cxdp_raise_send_limits(int descriptor, uint32_t ring_capacity);

/// Reads the kernel's counters of a socket. Returns 0 or -errno.
int cxdp_read_statistics(int descriptor, struct xdp_statistics* statistics);

/// Asks the kernel to send what is on the TX ring. Returns 0 or the errno.
int cxdp_wakeup(int descriptor);

/// Wakes a zero-copy driver to process the fill ring, or runs the driver if busy polling.
void cxdp_wakeup_receiving(int descriptor);

/// Wakes a zero-copy driver for RX or TX as needed, even if the socket is busy polling.
void cxdp_wakeup_by_poll(int descriptor);

/// Enables preferred busy polling with a NAPI budget of `budget` frames. Returns 0 or -errno.
int cxdp_prefer_busy_polling(int descriptor, int budget);
