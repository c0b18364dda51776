// SPDX-License-Identifier: Apache-2.0

import CPrograms
import Components
import HostNetwork
import Inet

/// Manages `weft_uplink`, which gives the datagrams for the UDP sockets the punt path's queues and
/// its choice of workers. Where the filter is missing, the sockets receive them.
struct UplinkFilters {
  private struct Filter {
    var name: String = ""
    /// Whether Weft created the interface's clsact qdisc.
    var hasOwnHook: Bool = false
    var failure: String?
  }

  private let programs: TCPrograms
  private var sources: Set<UplinkSource> = []
  /// By ifindex. A filter outlasts its sources, so that a flapping route changes no qdisc.
  private var filters: [Int32: Filter] = [:]

  init(_ programs: TCPrograms) { self.programs = programs }

  /// Removes the filters of a daemon that has crashed.
  static func removeLeftovers(withHooks: Bool) {
    guard var netlink = try? NetlinkSocket() else { return }
    for link in (try? netlink.links()) ?? [] where link.isEthernet && !link.name.hasPrefix("weft") {
      TCPrograms.detachUplink(from: link.index.rawValue, withHook: withHooks)
    }
  }

  /// What to append to the status of the sockets' port.
  var remark: String {
    let used: [Filter] = Set(sources.map(\.interface)).sorted().compactMap { filters[$0] }
    let names: String = used.filter { $0.failure == nil }.map(\.name).joined(separator: ", ")
    return (names.isEmpty ? "" : "; receiving through tc on \(names)")
      + used.compactMap(\.failure).map { "; \($0)" }.joined()
  }

  mutating func set(_ wanted: Set<UplinkSource>) {
    for one in sources.subtracting(wanted) { programs.uplinkSources[Self.key(one)] = nil }
    for one in wanted.subtracting(sources) { programs.uplinkSources[Self.key(one)] = 1 }
    sources = wanted
    for index in Set(wanted.map(\.interface)) where filters[index] == nil { attach(to: index) }
  }

  /// Restores the filters that others have removed, and forgets interfaces that are gone.
  mutating func repair() {
    for index in filters.keys where !TCPrograms.isAttached(.uplink, to: index) { attach(to: index) }
  }

  mutating func removeAll() {
    set([])
    for (index, one) in filters { TCPrograms.detachUplink(from: index, withHook: one.hasOwnHook) }
    filters = [:]
  }

  private mutating func attach(to index: Int32) {
    var filter: Filter = filters.removeValue(forKey: index) ?? Filter()
    do throws(HostNetworkError) {
      var netlink = try NetlinkSocket()
      guard let link: Link = try netlink.link(at: InterfaceIndex(rawValue: index)) else { return }
      (filter.name, filter.failure) = (link.name, nil)
      if try programs.attach(.uplink, to: index, named: link.name) { filter.hasOwnHook = true }
    } catch {
      filter.failure = error.description
    }
    filters[index] = filter
  }

  private static func key(_ source: UplinkSource) -> cprograms_uplink_source {
    cprograms_uplink_source(
      remote: (source.remote.mapped.high.bigEndian, source.remote.mapped.low.bigEndian),
      local: FastPathTunnels.key(source.local), interface: UInt32(source.interface),
      is_ipv6: source.remote.isIPv6 ? 1 : 0)
  }
}
