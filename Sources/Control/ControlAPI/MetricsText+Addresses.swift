// SPDX-License-Identifier: Apache-2.0

import Reports

extension MetricsText {
  /// The addresses of the range, and who waits for one.
  mutating func write(_ allocation: AllocationReport) {
    gauge(
      "weft_addresses_range", "Addresses that all hosts together can give out.",
      [Sample(allocation.rangeCount)])
    gauge(
      "weft_addresses_active", "Addresses of the range that are in use on this host.",
      [Sample(UInt64(clamping: allocation.activeCount))])
    gauge(
      "weft_addresses_free", "Addresses that this host can give out without asking others.",
      [Sample(allocation.freeCount)])
    gauge(
      "weft_addresses_unreachable", "Addresses that belong to hosts that are not there.",
      [Sample(allocation.unreachableCount)])
    gauge(
      "weft_addresses_ring_parts", "Parts into which the range is divided among hosts.",
      [Sample(UInt64(allocation.parts.count))])
    let claims = allocation.waiting.count(where: \.isClaim)
    gauge(
      "weft_addresses_waiting", "Requests that wait, for a certain address or for any.",
      [
        Sample(UInt64(claims), [("for", "one")]),
        Sample(UInt64(allocation.waiting.count - claims), [("for", "any")]),
      ])
    gauge(
      "weave_ips", "Addresses of the range that are in use on this host.",
      [Sample(UInt64(clamping: allocation.activeCount), [("state", "local-used")])])
    gauge("weave_max_ips", "Addresses of the range.", [Sample(allocation.rangeCount)])
    gauge(
      "weave_ipam_unreachable_count", "Hosts that have addresses and are not there.",
      [Sample(UInt64(allocation.shares.count { !$0.isReachable }))])
    gauge(
      "weave_ipam_unreachable_percentage", "Their share of the range.",
      [Sample(100 * Double(allocation.unreachableCount) / Double(allocation.rangeCount))])
    gauge(
      "weave_ipam_pending_allocates", "Requests that wait for any address.",
      [Sample(UInt64(allocation.waiting.count - claims))])
    gauge(
      "weave_ipam_pending_claims", "Requests that wait for a certain address.",
      [Sample(UInt64(claims))])
  }
}
