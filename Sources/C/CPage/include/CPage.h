// SPDX-License-Identifier: Apache-2.0
//
// The HTML, CSS and JavaScript of the live flow monitoring page, embedded in the binary as
// NUL-terminated UTF-8 strings.

#pragma once

int cpage_count(void);

// The index must be below cpage_count().
const char* _Nonnull cpage_name(int index);
const char* _Nonnull cpage_text(int index);
