// SPDX-License-Identifier: Apache-2.0
//
// The Git commit that the binary was built from. Only `weftd` imports this module, so that a new
// commit does not cause other modules to be recompiled.

#pragma once

#include <stdint.h>

/// Returns one byte of the commit string from `packaging/commit`. Returns 0 past the end, or if the
/// build was not made by `.ci/swift`.
uint8_t ccommit_byte(uint8_t offset);
