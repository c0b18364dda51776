// SPDX-License-Identifier: Apache-2.0
//
// The system's libyaml as a module. `Policy` reads files by the events of its parser, and needs
// nothing beside its header (docs/internals/decisions/020-yaml-reader.md).

#pragma once

#include <yaml.h>
