// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
internal import Inet

/// A netlink notification from a container's network namespace.
package enum ContainerNetlinkEvent: Hashable, Sendable {
  /// A link or one of its addresses was added, changed or removed.
  case changed(InterfaceIndex, namespace: Int32)
  /// A default route, a routing rule or an address of any interface was added or removed.
  case rerouted(namespace: Int32)
  /// Events were lost, so all containers must be rechecked.
  case overflow
}

/// Monitors links, addresses, rules and default routes in other network namespaces.
///
/// The kernel reports only namespaces with a netns ID, which all veth peers have. Earlier changes
/// are not reported, so periodic reconciliation is also needed.
package struct ContainerNetlinkMonitor: ~Copyable, Sendable {
  private static let receiveBufferLength = 1 << 20
  private static let datagramCountMax = 1024

  private var socket: NetlinkSocket

  /// Subscribes to all namespaces that have an ID in the calling thread's namespace.
  package init() throws(HostNetworkError) {
    let groups = [
      RTNLGRP_LINK, RTNLGRP_IPV4_IFADDR, RTNLGRP_IPV4_ROUTE, RTNLGRP_IPV6_IFADDR,
      RTNLGRP_IPV6_ROUTE, RTNLGRP_IPV4_RULE, RTNLGRP_IPV6_RULE,
    ]
    let listening = try NetlinkSocket(
      listeningTo: groups.map(\.rawValue), receiveBufferLength: Self.receiveBufferLength)
    try listening.listenToAllNamespaces()
    socket = listening
  }

  /// The descriptor to poll; valid while the monitor lives.
  package var descriptor: Int32 { socket.descriptor }

  /// Returns the pending events, deduplicated.
  package mutating func drain() throws(HostNetworkError) -> Set<ContainerNetlinkEvent> {
    var events: Set<ContainerNetlinkEvent> = []
    for _ in 0..<Self.datagramCountMax {
      do {
        guard let datagram = try socket.receive(call: "monitor") else { return events }
        guard let namespace = datagram.namespace else { continue }
        for reply in try NetlinkReply.parse(datagram.bytes, call: "monitor") {
          // `NetworkEvent` omits link-local IPv6 addresses, which container firewalls need.
          if [RTM_NEWADDR, RTM_DELADDR, RTM_NEWRULE, RTM_DELRULE].contains(Int(reply.type))
            || reply.isIPv6DefaultRoute
          {
            events.insert(.rerouted(namespace: namespace))
          }
          guard let event = try NetworkEvent(reply) else { continue }
          if let index = event.interface { events.insert(.changed(index, namespace: namespace)) }
          if case .routeChanged(let route, _) = event,
            route.destination.contains(.defaultRouteProbe)
          {
            events.insert(.rerouted(namespace: namespace))
          }
        }
      } catch .repliesLost, .malformedReply {
        events.insert(.overflow)
      }
    }
    return events
  }
}

extension NetlinkReply {
  fileprivate var isIPv6DefaultRoute: Bool {
    guard [RTM_NEWROUTE, RTM_DELROUTE].contains(Int(type)), let route = header(rtmsg.self) else {
      return false
    }
    return Int32(route.rtm_family) == AF_INET6 && route.rtm_dst_len == 0
  }
}

extension NetworkEvent {
  /// The interface of a link or address event.
  fileprivate var interface: InterfaceIndex? {
    switch self {
    case .linkChanged(let link): link.index
    case .linkRemoved(let index, _): index
    case .addressChanged(let address, _): address.interface
    case .neighbourChanged, .routeChanged, .ruleChanged, .filterChanged, .ipv6Changed, .overflow:
      nil
    }
  }
}
