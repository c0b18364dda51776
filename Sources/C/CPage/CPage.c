// SPDX-License-Identifier: Apache-2.0
#include "CPage.h"

// #embed is C23. Clang accepts it in earlier modes with a warning.
#pragma clang diagnostic ignored "-Wc23-extensions"

// clang-format off
static const struct {
  const char* name;
  const unsigned char* text;
} files[] = {
  {"detail.js", (const unsigned char[]){
    #embed "page/detail.js" suffix(, 0)
  }},
  {"dom.js", (const unsigned char[]){
    #embed "page/dom.js" suffix(, 0)
  }},
  {"endpoints.js", (const unsigned char[]){
    #embed "page/endpoints.js" suffix(, 0)
  }},
  {"filter.js", (const unsigned char[]){
    #embed "page/filter.js" suffix(, 0)
  }},
  {"flows.js", (const unsigned char[]){
    #embed "page/flows.js" suffix(, 0)
  }},
  {"graph.js", (const unsigned char[]){
    #embed "page/graph.js" suffix(, 0)
  }},
  {"hosts.js", (const unsigned char[]){
    #embed "page/hosts.js" suffix(, 0)
  }},
  {"index.html", (const unsigned char[]){
    #embed "page/index.html" suffix(, 0)
  }},
  {"map.js", (const unsigned char[]){
    #embed "page/map.js" suffix(, 0)
  }},
  {"page.css", (const unsigned char[]){
    #embed "page/page.css" suffix(, 0)
  }},
  {"page.js", (const unsigned char[]){
    #embed "page/page.js" suffix(, 0)
  }},
  {"paths.js", (const unsigned char[]){
    #embed "page/paths.js" suffix(, 0)
  }},
  {"poller.js", (const unsigned char[]){
    #embed "page/poller.js" suffix(, 0)
  }},
  {"route.js", (const unsigned char[]){
    #embed "page/route.js" suffix(, 0)
  }},
  {"rules.js", (const unsigned char[]){
    #embed "page/rules.js" suffix(, 0)
  }},
  {"table.js", (const unsigned char[]){
    #embed "page/table.js" suffix(, 0)
  }},
  {"traffic.js", (const unsigned char[]){
    #embed "page/traffic.js" suffix(, 0)
  }},
  {"values.js", (const unsigned char[]){
    #embed "page/values.js" suffix(, 0)
  }},
  {"workloads.js", (const unsigned char[]){
    #embed "page/workloads.js" suffix(, 0)
  }},
};
// clang-format on

int cpage_count(void) { return sizeof files / sizeof files[0]; }
const char* cpage_name(int index) { return files[index].name; }
const char* cpage_text(int index) { return (const char*)files[index].text; }
