// SPDX-License-Identifier: Apache-2.0
//
// Wrappers for Linux interfaces that Swift cannot import from the C library: macros, variadic
// functions, functions behind feature macros, and netlink helpers.

#pragma once

#include "chandover.h"
#include "clinux_datagrams.h"
#include "clinux_frames.h"
#include "clinux_mounts.h"
#include "clinux_netlink.h"
#include "clinux_segments.h"
#include "clinux_threads.h"
#include "clinux_transmit_ring.h"
#include "cmemif.h"
#include "cnetfilter.h"
#include "crelay.h"
#include "csurvey.h"
