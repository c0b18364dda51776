// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Inet

/// A reason to look at a container's interface.
package enum ContainerEvent: Hashable, Sendable {
  /// Something of the interface changed, came or went, its addresses included.
  case changed(InterfaceIndex, namespace: Int32)
  /// A default route or an address came or went in a namespace, at any interface.
  case rerouted(namespace: Int32)
  /// Events were lost: every container is to be looked at.
  case overflow
}

/// Hears of changes to links, IPv4 addresses and default routes inside of other network namespaces.
///
/// The kernel tells of those that have a number in this one, as each has where the other end of a
/// veth of ours is. It tells nothing of a namespace that came before it had one; a slow look at
/// everything is needed beside this.
package struct ContainerMonitor: ~Copyable, Sendable {
  private static let receiveBufferLength = 1 << 20
  private static let datagramCountMax = 1024

  private var socket: NetlinkSocket

  /// Begins to listen to the neighbours of the calling thread's namespace.
  package init() throws(HostNetworkError) {
    let groups = [RTNLGRP_LINK, RTNLGRP_IPV4_IFADDR, RTNLGRP_IPV4_ROUTE]
    let listening = try NetlinkSocket(
      listeningTo: groups.map(\.rawValue), receiveBufferLength: Self.receiveBufferLength)
    try listening.listenEverywhere()
    socket = listening
  }

  /// The descriptor to poll; valid while the monitor lives.
  package var descriptor: Int32 { socket.descriptor }

  /// What is to be looked at since the last call, each once.
  package mutating func drain() throws(HostNetworkError) -> Set<ContainerEvent> {
    var events: Set<ContainerEvent> = []
    for _ in 0..<Self.datagramCountMax {
      do {
        guard let datagram = try socket.receive(call: "monitor") else { return events }
        guard let namespace = datagram.namespace else { continue }
        for reply in try NetlinkReply.parse(datagram.bytes, call: "monitor") {
          guard let event = try NetworkEvent(reply) else { continue }
          if let index = event.interface { events.insert(.changed(index, namespace: namespace)) }
          if event.isRerouting { events.insert(.rerouted(namespace: namespace)) }
        }
      } catch .repliesLost, .malformedReply {
        events.insert(.overflow)
      }
    }
    return events
  }
}

extension NetworkEvent {
  /// Whether it may change `ContainerRoutes`.
  fileprivate var isRerouting: Bool {
    switch self {
    case .routeChanged(let route, _): route.destination.contains(.faraway)
    case .addressChanged: true
    case .linkChanged, .linkRemoved, .neighbourChanged, .ipv6Changed, .overflow: false
    }
  }

  /// The interface that a link or an address is about.
  fileprivate var interface: InterfaceIndex? {
    switch self {
    case .linkChanged(let link): link.index
    case .linkRemoved(let index, _): index
    case .addressChanged(let address, _): address.interface
    case .neighbourChanged, .routeChanged, .ipv6Changed, .overflow: nil
    }
  }
}
