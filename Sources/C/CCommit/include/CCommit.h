// SPDX-License-Identifier: Apache-2.0
//
// Which commit a program was built from. Only `weftd` imports it, so that a commit has nothing else
// compiled again.

#pragma once

#include <stdint.h>

/// A byte of what `packaging/commit` printed when `.ci/swift` made this build; 0 behind its end,
/// and everywhere in any other build.
uint8_t ccommit_byte(uint8_t offset);
