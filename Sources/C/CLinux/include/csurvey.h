// SPDX-License-Identifier: Apache-2.0

#pragma once

#include <stdint.h>

/// Returns 1 if the system clock is synchronised, 0 if not, or a negated errno.
int csurvey_clock_is_kept(void);

/// Returns 0 if an AF_XDP socket can be opened, or a negated errno.
int csurvey_try_packet_socket(void);

/// Writes the IDs of up to `count` tcx ingress programs. Returns their total count, or a negated
/// errno (always before Linux 6.6).
int csurvey_tcx_programs(int interface, uint32_t* numbers, uint32_t count);

/// Writes up to `length` bytes of the name of a BPF program; nothing if it is gone.
void csurvey_program_name(uint32_t number, uint8_t* name, uint32_t length);
