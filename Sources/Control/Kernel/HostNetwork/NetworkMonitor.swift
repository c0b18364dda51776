// SPDX-License-Identifier: Apache-2.0

internal import CLinux

/// An rtnetlink notification about the host's network.
package enum NetworkEvent: Equatable, Sendable {
  package enum Presence: Equatable, Sendable {
    /// Added or modified.
    case present
    case removed
  }

  /// An interface was added, or any of its attributes changed.
  case linkChanged(Link)
  case linkRemoved(InterfaceIndex, name: String)
  /// A neighbour entry's state or MAC address changed.
  case neighbourChanged(Neighbour, Presence)
  /// An IPv4 address was added or removed.
  case addressChanged(InterfaceAddress, Presence)
  /// An IPv4 route was added or removed.
  case routeChanged(Route, Presence)
  /// An IPv6 address or, if `addressOf` is nil, a route changed. `addsReachability` means that more
  /// hosts may now be reachable.
  case ipv6Changed(addressOf: InterfaceIndex?, addsReachability: Bool)
  /// A policy routing rule of either address family was added or removed.
  case ruleChanged
  /// A tc filter or a qdisc of the interface was added or removed.
  case filterChanged(InterfaceIndex)
  /// Events were lost: everything must be read again.
  case overflow

  /// Whether an interface's addresses may have changed.
  package var changesAddresses: Bool {
    switch self {
    case .addressChanged, .ipv6Changed(.some, _), .overflow: true
    default: false
    }
  }
}

/// Monitors the links, neighbours, addresses, routes, rules and tc filters of a network namespace.
///
/// Call `drain()` when `descriptor` is readable. The initial state is not reported.
package struct NetworkMonitor: ~Copyable, Sendable {
  /// Buffers a few thousand events.
  private static let receiveBufferLength = 1 << 20
  /// Bounds one drain during an event storm. The descriptor then remains readable.
  private static let datagramCountMax = 1024

  private var socket: NetlinkSocket

  /// Subscribes in the calling thread's network namespace.
  package init() throws(HostNetworkError) {
    try self.init(receiveBufferLength: Self.receiveBufferLength)
  }

  /// The kernel clamps `receiveBufferLength` to its limits.
  package init(receiveBufferLength: Int) throws(HostNetworkError) {
    let groups = [
      RTNLGRP_LINK, RTNLGRP_NEIGH, RTNLGRP_IPV4_IFADDR, RTNLGRP_IPV4_ROUTE, RTNLGRP_IPV6_IFADDR,
      RTNLGRP_IPV6_ROUTE, RTNLGRP_IPV4_RULE, RTNLGRP_IPV6_RULE, RTNLGRP_TC,
    ]
    socket = try NetlinkSocket(
      listeningTo: groups.map(\.rawValue), receiveBufferLength: receiveBufferLength)
  }

  /// The descriptor to poll; valid while the monitor lives.
  package var descriptor: Int32 { socket.descriptor }

  /// Returns the pending events in order.
  package mutating func drain() throws(HostNetworkError) -> [NetworkEvent] {
    var events: [NetworkEvent] = []
    for _ in 0..<Self.datagramCountMax {
      do {
        guard let datagram = try socket.receive(call: "monitor") else { return events }
        for reply in try NetlinkReply.parse(datagram.bytes, call: "monitor") {
          if let event = try NetworkEvent(reply) { events.append(event) }
        }
      } catch .repliesLost, .malformedReply {
        // Treat an unparsable event as lost.
        if events.last != .overflow { events.append(.overflow) }
      }
    }
    return events
  }
}

extension NetworkEvent {
  /// Parses a notification. Returns nil for message types that are not monitored.
  package init?(_ reply: NetlinkReply) throws(HostNetworkError) {
    let event: NetworkEvent?
    switch Int(reply.type) {
    case RTM_NEWLINK: event = try Link(reply).map { .linkChanged($0) }
    case RTM_DELLINK: event = try Link(reply).map { .linkRemoved($0.index, name: $0.name) }
    case RTM_NEWNEIGH: event = try Neighbour(reply).map { .neighbourChanged($0, .present) }
    case RTM_DELNEIGH: event = try Neighbour(reply).map { .neighbourChanged($0, .removed) }
    case RTM_NEWADDR: event = try InterfaceAddress(reply).map { .addressChanged($0, .present) }
    case RTM_DELADDR: event = try InterfaceAddress(reply).map { .addressChanged($0, .removed) }
    case RTM_NEWROUTE: event = try Route(reply).map { .routeChanged($0, .present) }
    case RTM_DELROUTE: event = try Route(reply).map { .routeChanged($0, .removed) }
    case RTM_NEWRULE, RTM_DELRULE: event = .ruleChanged
    case RTM_NEWTFILTER, RTM_DELTFILTER, RTM_NEWQDISC, RTM_DELQDISC:
      event = reply.header(tcmsg.self).map {
        .filterChanged(InterfaceIndex(rawValue: $0.tcm_ifindex))
      }
    default: event = nil
    }
    guard let event else {
      guard let ofIPv6 = try Self.ipv6(reply) else { return nil }
      self = ofIPv6
      return
    }
    self = event
  }
}
