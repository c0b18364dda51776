// SPDX-License-Identifier: Apache-2.0

#include "cnetfilter.h"

#include <net/if.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <linux/netfilter_ipv4/ip_tables.h>

void* cnetfilter_legacy_table(const char* name, uint32_t* length, int32_t* starts) {
  int descriptor = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (descriptor < 0)
    return NULL;
  struct ipt_get_entries* table = NULL;
  struct ipt_getinfo info = {0};
  strncpy(info.name, name, sizeof info.name - 1);
  socklen_t size = sizeof info;
  if (getsockopt(descriptor, IPPROTO_IP, IPT_SO_GET_INFO, &info, &size) == 0)
    table = calloc(1, size = sizeof *table + info.size);
  if (table != NULL) {
    memcpy(table->name, info.name, sizeof table->name);
    table->size = *length = info.size;
    for (int hook = 0; hook < NF_INET_NUMHOOKS; hook++)
      starts[hook] = info.valid_hooks >> hook & 1 ? (int32_t)info.hook_entry[hook] : -1;
    if (getsockopt(descriptor, IPPROTO_IP, IPT_SO_GET_ENTRIES, table, &size) == 0) {
      memmove(table, table->entrytable, info.size);
    } else {
      free(table);
      table = NULL;
    }
  }
  close(descriptor);
  return table;
}
