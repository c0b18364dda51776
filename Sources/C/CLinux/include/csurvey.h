// SPDX-License-Identifier: Apache-2.0

#pragma once

#include <stdint.h>

/// 1 if something keeps the clock right, 0 if nothing does, or a negative `errno`.
int csurvey_clock_is_kept(void);

/// 0 if a socket of AF_XDP can be opened, or a negative `errno`.
int csurvey_try_packet_socket(void);

/// Writes the numbers of up to `count` programs of tcx at an interface's ingress; returns how many
/// there are, or a negative errno, as before Linux 6.6.
int csurvey_tcx_programs(int interface, uint32_t* numbers, uint32_t count);

/// Writes up to `length` bytes of the name of a BPF program; nothing if it is gone.
void csurvey_program_name(uint32_t number, uint8_t* name, uint32_t length);
