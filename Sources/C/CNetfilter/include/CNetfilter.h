// SPDX-License-Identifier: Apache-2.0
//
// The host's packet filter: commands for libnftables, and a look into the tables of legacy
// iptables, for which there is no library that is kept.

#pragma once

#include <stdbool.h>

/// Runs commands of nft(8) as one transaction in the calling thread's network namespace.
///
/// Returns 0 and in `text` what they list, as JSON; or a negative errno and in `text` the library's
/// message, which may be NULL. The caller frees `text`.
int cnetfilter_run(const char* commands, char** text);

/// Whether the chain FORWARD of legacy iptables drops by its policy, and no rule names `interface`.
///
/// Asking makes the kernel load the table: ask only if /proc/net/ip_tables_names lists `filter`.
bool cnetfilter_legacy_drops(const char* interface);
