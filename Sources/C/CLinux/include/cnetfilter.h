// SPDX-License-Identifier: Apache-2.0
//
// Reads the tables of legacy iptables, for which there is no maintained library.

#pragma once

#include <stdint.h>

/// Returns the raw entries of a legacy iptables table, which the caller must free, or NULL.
///
/// Sets `length` in bytes, and `starts` to the chain offset (or -1) of each of the five hooks. The
/// query loads the table, so pass only names from /proc/net/ip_tables_names.
void* cnetfilter_legacy_table(const char* name, uint32_t* length, int32_t* starts);
