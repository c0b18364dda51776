// SPDX-License-Identifier: Apache-2.0

#pragma once

/// 1 if something keeps the clock right, 0 if nothing does, or a negative `errno`.
int csurvey_clock_is_kept(void);

/// 0 if a socket of AF_XDP can be opened, or a negative `errno`.
int csurvey_try_packet_socket(void);
