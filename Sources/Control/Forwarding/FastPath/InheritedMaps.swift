// SPDX-License-Identifier: Apache-2.0

import CPrograms
import Components
import Dispatch
package import Forwarding
import Glibc
import HostNetwork
package import Inet
import Wire

/// The BPF maps of an old daemon whose programs are still forwarding.
///
/// Nothing is pinned: each tc filter keeps its program and maps alive. The maps are found through
/// the filter of `weft0`, and the lease map's name carries the layout version. Maps of another
/// version are ignored, which results in a cold start.
package final class InheritedMaps: Sendable {
  /// The old daemon's port indices and neighbours.
  let inheritance: InheritedFastPathState

  /// The time at which the programs stop forwarding, and their other global settings.
  private let lease: BPFMapHandle<UInt32, cprograms_lease>
  /// Maps an ifindex to its port index.
  private let interfaces: BPFMapHandle<UInt32, UInt32>
  private let ports: BPFMapHandle<UInt32, cprograms_port>
  /// The MAC table.
  private let stations: BPFMapHandle<UInt64, cprograms_station>
  /// The MAC addresses that the programs learned while no daemon was running.
  private let guesses: BPFMapHandle<UInt64, cprograms_guess>
  /// The peer or VTEP at each remote location, keyed by `Location.bits`.
  private let hosts: [UInt32: InheritedFastPathState.MACLocation]
  private let mapDescriptors: [Int32]

  /// Returns nil if there are no maps or, unless `alsoExpired`, if their lease has expired.
  ///
  /// `peers` is the list supplied by the old daemon.
  package init?(alsoExpired: Bool = false, peers: [Location: PeerName] = [:]) {
    guard var netlink = try? NetlinkSocket(), let link = try? netlink.link(named: "weft0-sw") else {
      return nil
    }
    var opened: [Int32] = []
    func open<Key, Value>(_ name: String) -> BPFMapHandle<Key, Value>? {
      let map: BPFMapHandle<Key, Value>? = BPFMapHandle(named: name, at: link.index.rawValue)
      if let map { opened.append(map.descriptor) }
      return map
    }
    guard let lease: BPFMapHandle<UInt32, cprograms_lease> = open("lease_2"),
      alsoExpired || lease[0]?.end ?? 0 > DispatchTime.now().uptimeNanoseconds,
      let interfaces: BPFMapHandle<UInt32, UInt32> = open("interfaces"),
      let ports: BPFMapHandle<UInt32, cprograms_port> = open("ports"),
      let stations: BPFMapHandle<UInt64, cprograms_station> = open("stations"),
      let guesses: BPFMapHandle<UInt64, cprograms_guess> = open("guesses"),
      let paths: BPFMapHandle<UInt32, cprograms_path> = open("ways")
    else {
      for descriptor in opened { Glibc.close(descriptor) }
      return nil
    }
    (self.lease, self.interfaces, self.ports) = (lease, interfaces, ports)
    (self.stations, self.guesses, mapDescriptors) = (stations, guesses, opened)
    var found = InheritedFastPathState(
      ports: interfaces.entries.mapValues { PortIndex(UInt16(clamping: $0)) })
    var hosts: [UInt32: InheritedFastPathState.MACLocation] = [:]
    for (location, name) in peers { hosts[location.bits] = .peer(name) }
    found.peers = Array(peers.values)
    // Daemons without IPv6 support use the same layout version but lack this map.
    let ipv6Paths: BPFMapHandle<UInt32, cprograms_ipv6_path>? = BPFMapHandle(
      named: "ipv6_ways", at: link.index.rawValue)
    defer { if let ipv6Paths { Glibc.close(ipv6Paths.descriptor) } }
    let neighbours: [UInt32: InheritedFastPathState.Neighbour] = paths.entries.mapValues(
      Self.neighbour(behind:)
    )
    .merging(ipv6Paths?.entries.mapValues(Self.neighbour(behind:)) ?? [:]) { $1 }
    for (bits, neighbour) in neighbours {
      if !Location(bits: bits).isPeer {
        hosts[bits] = .endpoint(neighbour.remote.address, neighbour.network)
      } else if neighbour.name != .unknown {
        hosts[bits] = .peer(neighbour.name)
        found.neighbours.append(neighbour)
      }
    }
    (inheritance, self.hosts) = (found, hosts)
  }

  deinit { for descriptor in mapDescriptors { Glibc.close(descriptor) } }

  private static func neighbour(behind path: cprograms_path) -> InheritedFastPathState.Neighbour {
    let bytes: [UInt8] = path.bytes
    let outer: Span<UInt8> = bytes.span
    return neighbour(
      behind: path, from: UnderlayAddress(outer.loadIPv4Address(at: 26)),
      to: UnderlayAddress(outer.loadIPv4Address(at: 30)))
  }

  private static func neighbour(
    behind path: cprograms_ipv6_path
  ) -> InheritedFastPathState.Neighbour {
    func address(_ high: UInt64, _ low: UInt64) -> UnderlayAddress {
      UnderlayAddress(IPv6Address(high: UInt64(bigEndian: high), low: UInt64(bigEndian: low)))
    }
    let halves: (UInt64, UInt64, UInt64, UInt64) = path.addresses
    return neighbour(
      behind: path.common, from: address(halves.0, halves.1), to: address(halves.2, halves.3))
  }

  private static func neighbour(
    behind path: cprograms_path, from local: UnderlayAddress, to remote: UnderlayAddress
  ) -> InheritedFastPathState.Neighbour {
    let bytes: [UInt8] = path.bytes
    let outer: Span<UInt8> = bytes.span
    return InheritedFastPathState.Neighbour(
      name: PeerName(bits: path.peer),
      local: UnderlaySocketAddress(local, port: path.arriving_port),
      remote: UnderlaySocketAddress(remote, port: outer.loadUInt16(at: 36)),
      network: VirtualNetwork(bits: outer.loadUInt32(at: 46) >> 8),
      frameLengthMax: Int(path.length_max),
      dropsECN: path.copied_class & TrafficClass.CopiedBits.ecn.rawValue == 0)
  }

  /// Whether Weft created the clsact qdisc of the port's interface.
  func hasOwnHook(_ port: PortIndex) -> Bool { ports[UInt32(port.number)]?.has_own_hook == 1 }

  /// Returns the current MAC table entries for remote hosts and for the ports in `kept`.
  func stations(at kept: Set<PortIndex>) -> [MACAddress: InheritedFastPathState.MACLocation] {
    let lapse: UInt64? = lease[0]?.attendance_end
    let guessed = guesses.entries.filter { $0.value.lapse == lapse }.mapValues(\.location)
    var found: [MACAddress: InheritedFastPathState.MACLocation] = [:]
    for (mac, bits) in stations.entries.mapValues(\.location).merging(
      guessed, uniquingKeysWith: { $1 })
    {
      let location = Location(bits: bits)
      let own: InheritedFastPathState.MACLocation? =
        kept.contains(location.port) ? .port(location.port) : nil
      found[MACAddress(bits: mac)] = location.isEndpoint ? hosts[bits] : own
    }
    return found
  }

  /// Removes all ports except `kept` from the old maps.
  func close(except kept: Set<PortIndex>) {
    for (interface, port) in inheritance.ports where !kept.contains(port) {
      if port == .underlay { TCPrograms.detach(from: Int32(interface)) }
      interfaces[interface] = nil
      ports[UInt32(port.number)] = cprograms_port()
    }
  }

  /// Redirects the old programs' punts to `device` until the kernel time `end`.
  func punt(to device: InterfaceIndex, until end: UInt64) {
    guard var terms = lease[0] else { return }
    (terms.punt_device, terms.attendance_end) = (UInt32(device.rawValue), end)
    lease[0] = terms
  }

  /// Stops the old programs from forwarding and detaches the underlay filter.
  func end() {
    close(except: [])
    guard var terms = lease[0] else { return }
    terms.end = 0
    lease[0] = terms
  }
}
