// SPDX-License-Identifier: Apache-2.0
#include "CPage.h"

// #embed is C23. Clang accepts it in earlier modes with a warning.
#pragma clang diagnostic ignored "-Wc23-extensions"

static const unsigned char html[] = {
#embed "page/index.html" suffix(, 0)
};

static const unsigned char style[] = {
#embed "page/page.css" suffix(, 0)
};

static const unsigned char script[] = {
#embed "page/page.js" suffix(, 0)
};

const char* cpage_html(void) { return (const char*)html; }
const char* cpage_style(void) { return (const char*)style; }
const char* cpage_script(void) { return (const char*)script; }
