// SPDX-License-Identifier: Apache-2.0
//
// The files of the live page, embedded; each is UTF-8 and ends with a zero.

#pragma once

const char* _Nonnull cpage_html(void);
const char* _Nonnull cpage_style(void);
const char* _Nonnull cpage_script(void);
