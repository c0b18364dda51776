// SPDX-License-Identifier: Apache-2.0
//
// libbpf for programs of traffic control (tc): its calls that take options made by a macro.
// Whatever can fail returns a negative errno.

#pragma once

#include <bpf/bpf.h>
#include <bpf/libbpf.h>

/// Makes a program our filter at the ingress of an interface, in the place of an earlier one.
///
/// Returns 1 if the interface had no hook for filters (clsact) before.
int ctraffic_attach(int interface, int program);

/// Whether an interface has our filter, 1 or 0.
int ctraffic_is_attached(int interface);

/// Takes our filter off an interface, if it has one; the qdisc and others' filters stay.
int ctraffic_detach(int interface);

/// Whether the kernel tells a socket the mark of a packet (`SO_RCVMARK`, Linux 5.19), by which a
/// worker knows whose frame was punted. The programs need nothing that is newer.
bool ctraffic_tells_marks(void);

/// Keeps libbpf from printing what the kernel refuses, until CXDP begins to collect that.
void ctraffic_silence(void);

/// Removes the hook of an interface, unless it has filters.
int ctraffic_remove_idle_hook(int interface);

/// Opens the map of a name and of these sizes that our filter at an interface uses.
int ctraffic_open_map(int interface, const char* name, unsigned key_size, unsigned value_size);

/// Has an object that is not loaded yet go on with a map of a predecessor's filters, if any has it.
void ctraffic_inherit(struct bpf_object* object, const char* name);
