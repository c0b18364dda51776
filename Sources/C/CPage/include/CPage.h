// SPDX-License-Identifier: Apache-2.0
//
// The HTML, CSS and JavaScript of the live flow monitoring page, embedded in the binary as
// NUL-terminated UTF-8 strings.

#pragma once

const char* _Nonnull cpage_html(void);
const char* _Nonnull cpage_style(void);
const char* _Nonnull cpage_script(void);
