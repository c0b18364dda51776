// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Routing

/// What the firewalls depend on, apart from the state of the namespaces.
///
/// Changes are found by comparison, so each property must be part of one of the two methods.
struct FirewallInputs {
  var filters: [PortIndex: PortFilter] = [:]
  var isolation = IsolationRules()
  /// The bridges that `weft.bridges` opens for the container at each overlay port.
  var openBridges: [PortIndex: Set<String>] = [:]
  var bindings = PortBindingTracker()
  var egress = SecondaryEgressState()
  var hostAddresses: [UnderlayAddress] = []
  var isRecordingFlows: Bool = false

  func changesAllPorts(since old: FirewallInputs) -> Bool {
    hostAddresses != old.hostAddresses || isolation.prefix != old.isolation.prefix
      || egress.resolverPort != old.egress.resolverPort || isRecordingFlows != old.isRecordingFlows
  }

  func changedPorts(since old: FirewallInputs) -> [PortIndex] {
    var ports: [PortIndex] = filters.keys(differingFrom: old.filters)
    ports += isolation.ports.keys(differingFrom: old.isolation.ports)
    ports += openBridges.keys(differingFrom: old.openBridges)
    ports += bindings.changedPorts(since: old.bindings)
    ports += egress.changedPorts(since: old.egress)
    return ports
  }
}

extension Dictionary where Value: Equatable {
  /// Takes constant time for an unmodified copy.
  func keys(differingFrom old: Self) -> [Key] {
    guard self != old else { return [] }
    let removed: [Key] = old.keys.filter { index(forKey: $0) == nil }
    return removed + compactMap { old[$0.key] == $0.value ? nil : $0.key }
  }
}
