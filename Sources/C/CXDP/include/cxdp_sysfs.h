// SPDX-License-Identifier: Apache-2.0
//
// Access to an interface's numeric attributes in /sys/class/net.

#pragma once

#include <stdint.h>

/// Opens the sysfs directory of an interface in this thread's network namespace.
///
/// Returns a descriptor or -errno. ENODEV means that /sys belongs to another namespace and shows a
/// different interface.
int cxdp_open_interface_folder(const char* interface);

/// Reads a decimal sysfs attribute. Returns 0 or -errno.
int cxdp_read_number(int folder, const char* name, uint64_t* value);

/// Writes a decimal sysfs attribute. Returns 0 or -errno.
int cxdp_write_number(int folder, const char* name, uint64_t value);
