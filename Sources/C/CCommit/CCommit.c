// SPDX-License-Identifier: Apache-2.0

#include "CCommit.h"

static const char text[] = ""
#if __has_include("commit.h")
#include "commit.h"
#endif
    ;

uint8_t ccommit_byte(uint8_t offset) { return offset < sizeof text ? text[offset] : 0; }
