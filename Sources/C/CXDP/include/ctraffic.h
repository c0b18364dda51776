// SPDX-License-Identifier: Apache-2.0
//
// Wrappers for libbpf's traffic control (tc) API, whose options require macros. Functions return a
// negated errno on failure.

#pragma once

#include <bpf/bpf.h>
#include <bpf/libbpf.h>

/// The priorities of Weft's ingress filters, which are early but avoid common values. An interface
/// can have both.
enum { CTRAFFIC_PORT_PRIORITY = 7, CTRAFFIC_UPLINK_PRIORITY = 9 };

/// Attaches or replaces Weft's ingress filter. Returns 1 if it had to create the clsact qdisc.
int ctraffic_attach(int interface, int program, unsigned priority);

/// Loads the only program of an ELF object, and attaches or replaces it as Weft's egress filter.
/// Call after `ctraffic_attach`.
int ctraffic_attach_egress(int interface, const void* bytes, size_t size);

/// Returns 1 if the interface has Weft's filter, otherwise 0.
int ctraffic_is_attached(int interface, unsigned priority);

/// Removes the filter at `CTRAFFIC_UPLINK_PRIORITY`. Returns 0 if there was one.
int ctraffic_detach_uplink(int interface);

/// Removes a port's filters, if present, leaving the qdisc and other filters in place.
int ctraffic_detach(int interface);

/// Whether the kernel supports `SO_RCVMARK` (Linux 5.19), which identifies a punted frame's port.
/// It is the newest feature that the fast path requires.
bool ctraffic_tells_marks(void);

/// Disables libbpf's logging until CXDP installs its own callback.
void ctraffic_silence(void);

/// Removes the interface's clsact qdisc if it has no filters.
int ctraffic_remove_idle_hook(int interface);

/// Opens a map of Weft's filter on the interface, matching by name and key and value sizes.
int ctraffic_open_map(int interface, const char* name, unsigned key_size, unsigned value_size);

/// Creates an array map that can be memory-mapped. Returns its descriptor, or sets `errno`.
int ctraffic_create_array(const char* name, uint32_t value_size, uint32_t count);

/// Reuses the named map from the old daemon's filters, if any. Call before loading `object`.
void ctraffic_inherit(struct bpf_object* object, const char* name);
