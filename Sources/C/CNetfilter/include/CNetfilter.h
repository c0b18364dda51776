// SPDX-License-Identifier: Apache-2.0
//
// Reads the tables of legacy iptables, for which there is no maintained library.

#pragma once

#include <stdint.h>

/// Returns freed heap memory to the kernel; Swift does not import `malloc_trim`.
void cnetfilter_trim_memory(void);

/// The rules of a table of legacy iptables, as the kernel lays them out; the caller frees them.
///
/// Writes their `length` in bytes, and into `starts` for each of the five hooks where its chain
/// begins, or -1. NULL if they cannot be read. Asking makes the kernel load the table: ask only for
/// those that /proc/net/ip_tables_names lists.
void* cnetfilter_legacy_table(const char* name, uint32_t* length, int32_t* starts);
