// SPDX-License-Identifier: Apache-2.0

#include "CNetfilter.h"

#include <errno.h>
#include <malloc.h>
#include <net/if.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <linux/netfilter_ipv4/ip_tables.h>
#include <linux/netlink.h>
#include <nftables/libnftables.h>

int cnetfilter_run(const char* commands, char** text) {
  *text = NULL;
  // The library ends the process if it gets no such socket.
  int trial = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_NETFILTER);
  if (trial < 0)
    return -errno;
  close(trial);
  struct nft_ctx* context = nft_ctx_new(NFT_CTX_DEFAULT);
  if (context == NULL)
    return -ENOMEM;
  int result = -ENOMEM;
  if (nft_ctx_buffer_output(context) == 0 && nft_ctx_buffer_error(context) == 0) {
    nft_ctx_output_set_flags(context, NFT_CTX_OUTPUT_JSON | NFT_CTX_OUTPUT_STATELESS);
    result = nft_run_cmd_from_buffer(context, commands) == 0 ? 0 : -EINVAL;
    const char* said =
        result == 0 ? nft_ctx_get_output_buffer(context) : nft_ctx_get_error_buffer(context);
    *text = said != NULL ? strdup(said) : NULL;
  }
  nft_ctx_free(context);
  // Long commands take many MiB in small pieces, which would stay with the process.
  if (strlen(commands) > 65536)
    malloc_trim(0);
  return result;
}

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
