// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Forwarding
package import ForwardingAPI
internal import ForwardingComponents
internal import HostAPI
internal import HostComponents
internal import Inet
internal import MeshComponents

extension Dispatcher {
  func multicastReport() -> MulticastReport {
    var members: [UnderlayAddress: [MulticastReport.Listener]] = [:]
    for (port, groups) in listeners.groups.sorted(by: { $0.key.number < $1.key.number }) {
      let one: MulticastReport.Listener = listener(at: port)
      for group in groups { members[group, default: []].append(one) }
    }
    for (peer, groups) in tables.remoteGroups.sorted(by: { $0.key < $1.key }) {
      let one: MulticastReport.Listener = listener(on: peer)
      for group in groups { members[group, default: []].append(one) }
    }
    var unfiltered: [MulticastReport.Listener] = []
    for (port, reason) in listeners.unfilteredPorts.sorted(by: { $0.key.number < $1.key.number }) {
      unfiltered.append(listener(at: port))
      unfiltered[unfiltered.count - 1].reason = reason
    }
    for (peer, reason) in tables.unfilteredPeers.sorted(by: { $0.key < $1.key }) {
      unfiltered.append(listener(on: peer))
      unfiltered[unfiltered.count - 1].reason = reason
    }
    return MulticastReport(
      groups: members.sorted { $0.key < $1.key }.map { .init(address: $0, listeners: $1) },
      unfiltered: unfiltered, filtersIPv6: listeners.filtersIPv6)
  }

  /// The number of groups that have a listener here or on a neighbour.
  var groupCount: Int {
    Set(listeners.groups.values.joined()).union(tables.remoteGroups.values.joined()).count
  }

  func listener(at port: PortIndex) -> MulticastReport.Listener {
    guard port != .host else {
      return MulticastReport.Listener(
        port: hostPort.interfaceName, address: hostPort.addresses.first)
    }
    return MulticastReport.Listener(
      port: containers.interfaceName(of: port),
      address: containers.report(of: port)?.addresses.first?.address)
  }

  private func listener(on peer: PeerName) -> MulticastReport.Listener {
    MulticastReport.Listener(peer: peer, nickname: peers?.nickname(of: peer))
  }
}

extension ControlPlane {
  package func multicastReport() -> MulticastReport { dispatcher.multicastReport() }
}
