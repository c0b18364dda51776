// SPDX-License-Identifier: Apache-2.0
//
// Wrappers for callgrind's client requests, which delimit the code whose instructions are counted.
// Outside valgrind, each is a no-op of a few instructions.

#pragma once

#include <stdbool.h>
#include <valgrind/callgrind.h>

/// Whether the process runs under valgrind.
static inline bool ccounting_is_counting(void) { return RUNNING_ON_VALGRIND > 0; }

/// Starts instrumentation, which slows execution down several times.
static inline void ccounting_watch(void) { CALLGRIND_START_INSTRUMENTATION; }

/// Toggles instruction counting.
static inline void ccounting_toggle(void) { CALLGRIND_TOGGLE_COLLECT; }

/// Dumps the counts since the last dump under `name` and stops instrumentation.
static inline void ccounting_report(const char* name) {
  CALLGRIND_DUMP_STATS_AT(name);
  CALLGRIND_STOP_INSTRUMENTATION;
}
