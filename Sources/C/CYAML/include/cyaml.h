// SPDX-License-Identifier: Apache-2.0
//
// The system's libyaml as a module. `Policy` uses its event parser directly and needs no wrappers
// (docs/internals/decisions/020-yaml-reader.md).

#pragma once

#include <yaml.h>
