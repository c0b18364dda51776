// SPDX-License-Identifier: Apache-2.0
//
// The netlink query behind `cxdp_query_program`.
#pragma once

#include "cxdp_programs.h"

// Queries an interface's XDP program in the calling thread's network namespace.
int cxdp_ask_kernel(unsigned int interface, struct cxdp_attached* attached);
