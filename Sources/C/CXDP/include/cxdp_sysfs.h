// SPDX-License-Identifier: Apache-2.0
//
// Numbers of an interface in its folder of /sys/class/net.

#pragma once

#include <stdint.h>

/// Opens the folder of an interface of this thread's network namespace.
///
/// Returns a descriptor or -errno; ENODEV if the folder of that name is another interface's, as
/// /sys shows the namespace in which it was mounted.
int cxdp_open_interface_folder(const char* interface);

/// Reads the decimal number in a file of a folder. Returns 0 or -errno.
int cxdp_read_number(int folder, const char* name, uint64_t* value);

/// Writes a decimal number into a file of a folder. Returns 0 or -errno.
int cxdp_write_number(int folder, const char* name, uint64_t value);
