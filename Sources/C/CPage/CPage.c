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
    #embed "../../Control/Observe/LivePage/detail.js" suffix(, 0)
  }},
  {"dom.js", (const unsigned char[]){
    #embed "../../Control/Observe/LivePage/dom.js" suffix(, 0)
  }},
  {"endpoints.js", (const unsigned char[]){
    #embed "../../Control/Observe/LivePage/endpoints.js" suffix(, 0)
  }},
  {"filter.js", (const unsigned char[]){
    #embed "../../Control/Observe/LivePage/filter.js" suffix(, 0)
  }},
  {"flows.js", (const unsigned char[]){
    #embed "../../Control/Observe/LivePage/flows.js" suffix(, 0)
  }},
  {"graph.js", (const unsigned char[]){
    #embed "../../Control/Observe/LivePage/graph.js" suffix(, 0)
  }},
  {"hosts.js", (const unsigned char[]){
    #embed "../../Control/Observe/LivePage/hosts.js" suffix(, 0)
  }},
  {"index.html", (const unsigned char[]){
    #embed "../../Control/Observe/LivePage/index.html" suffix(, 0)
  }},
  {"map.js", (const unsigned char[]){
    #embed "../../Control/Observe/LivePage/map.js" suffix(, 0)
  }},
  {"page.css", (const unsigned char[]){
    #embed "../../Control/Observe/LivePage/page.css" suffix(, 0)
  }},
  {"page.js", (const unsigned char[]){
    #embed "../../Control/Observe/LivePage/page.js" suffix(, 0)
  }},
  {"paths.js", (const unsigned char[]){
    #embed "../../Control/Observe/LivePage/paths.js" suffix(, 0)
  }},
  {"poller.js", (const unsigned char[]){
    #embed "../../Control/Observe/LivePage/poller.js" suffix(, 0)
  }},
  {"route.js", (const unsigned char[]){
    #embed "../../Control/Observe/LivePage/route.js" suffix(, 0)
  }},
  {"rules.js", (const unsigned char[]){
    #embed "../../Control/Observe/LivePage/rules.js" suffix(, 0)
  }},
  {"table.js", (const unsigned char[]){
    #embed "../../Control/Observe/LivePage/table.js" suffix(, 0)
  }},
  {"traffic.js", (const unsigned char[]){
    #embed "../../Control/Observe/LivePage/traffic.js" suffix(, 0)
  }},
  {"values.js", (const unsigned char[]){
    #embed "../../Control/Observe/LivePage/values.js" suffix(, 0)
  }},
  {"workloads.js", (const unsigned char[]){
    #embed "../../Control/Observe/LivePage/workloads.js" suffix(, 0)
  }},
};
// clang-format on

int cpage_count(void) { return sizeof files / sizeof files[0]; }
const char* cpage_name(int index) { return files[index].name; }
const char* cpage_text(int index) { return (const char*)files[index].text; }
