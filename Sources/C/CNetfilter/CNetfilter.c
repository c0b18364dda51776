// SPDX-License-Identifier: Apache-2.0

#include "CNetfilter.h"

#include <errno.h>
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
  return result;
}

/// Walks the rules as the kernel has laid them out; a chain's policy is its last rule.
static bool table_drops(const struct ipt_getinfo* info, const char* rules, const char* interface) {
  bool drops = false;
  for (size_t offset = 0; offset + sizeof(struct ipt_entry) <= info->size;) {
    const struct ipt_entry* rule = (const struct ipt_entry*)(rules + offset);
    if (rule->next_offset == 0 || strncmp(rule->ip.iniface, interface, IFNAMSIZ) == 0)
      return false;
    size_t target = offset + rule->target_offset;
    if (offset == info->underflow[NF_INET_FORWARD] &&
        target + sizeof(struct xt_standard_target) <= info->size)
      drops = ((const struct xt_standard_target*)(rules + target))->verdict == -NF_DROP - 1;
    offset += rule->next_offset;
  }
  return drops;
}

bool cnetfilter_legacy_drops(const char* interface) {
  int descriptor = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (descriptor < 0)
    return false;
  bool drops = false;
  struct ipt_getinfo info = {.name = "filter"};
  socklen_t length = sizeof info;
  if (getsockopt(descriptor, IPPROTO_IP, IPT_SO_GET_INFO, &info, &length) == 0) {
    length = sizeof(struct ipt_get_entries) + info.size;
    struct ipt_get_entries* table = calloc(1, length);
    if (table != NULL) {
      memcpy(table->name, info.name, sizeof table->name);
      table->size = info.size;
      drops = getsockopt(descriptor, IPPROTO_IP, IPT_SO_GET_ENTRIES, table, &length) == 0 &&
              table_drops(&info, (const char*)table->entrytable, interface);
      free(table);
    }
  }
  close(descriptor);
  return drops;
}
