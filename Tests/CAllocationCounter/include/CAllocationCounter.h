// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <stdbool.h>
#include <stdint.h>

/// Resets the calling thread's allocation count and starts counting.
void cac_begin(void);

/// Stops counting on the calling thread; returns how many allocations it made.
uint64_t cac_end(void);

/// False under a sanitizer, which replaces the allocator.
bool cac_is_available(void);
