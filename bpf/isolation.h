// SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
//
// A conservative version of `IsolateStage`. Frames that fail here are punted for a full check.

#pragma once

#include "segments.h"

/// Whether `bits` matches any pattern, with each mask extended by `more`.
static __always_inline int matches(const struct cprograms_patterns* list, __u64 bits, __u64 more) {
  for (__u32 index = 0; index < CPROGRAMS_PATTERN_COUNT && index < list->count; index++)
    if (!((bits ^ list->at[index].value) & (list->at[index].mask | more)))
      return 1;
  return 0;
}

/// Whether an IPv6 sender outside the cluster prefix may have an `OnLinkIPv6` address.
static __always_inline int has_on_link_tag(const struct segments* frames) {
  return (__u16)(frames->sender_low >> 32) == 0x7765;
}

static __always_inline int may_send(const struct cprograms_guard* guard,
                                    const struct cprograms_guard_terms* terms,
                                    const struct segments* frames) {
  if (!guard || !terms)
    return 0;
  if (!guard->station)
    return 1;
  if (guard->station != frames->source || frames->is_dhcp)
    return 0;
  if (!frames->is_ipv6)
    return matches(&guard->addresses, frames->sender, ~0ull);
  // Other protocols could contain a neighbour advertisement.
  if (frames->protocol != IPPROTO_TCP && frames->protocol != IPPROTO_UDP && !frames->is_echo)
    return 0;
  return has_prefix(&terms->prefix, frames->sender, frames->sender_low)
             ? matches(&guard->addresses, (__u32)frames->sender_low, ~0ull)
             : !has_on_link_tag(frames) && matches(&terms->ipv6_prefixes, frames->sender, 0);
}

static __always_inline int may_receive(const struct cprograms_guard* guard,
                                       const struct cprograms_guard_terms* terms, __u32 from,
                                       const struct segments* frames) {
  if (!guard || !terms)
    return 0;
  if (!guard->station || terms->gateway == from + 1)
    return 1;
  __u32 sender = frames->is_ipv6 ? frames->sender_low : frames->sender;
  // Outside the cluster prefix, apply `IPv6Address.isUnicast`.
  if (frames->is_ipv6 && !has_prefix(&terms->prefix, frames->sender, frames->sender_low))
    return !terms->prefix.high ||
           (frames->sender >> 56 && frames->sender >> 54 < 0x3fa && !has_on_link_tag(frames));
  return matches(&guard->addresses, sender, 0) || !matches(&terms->subnets, sender, 0);
}
