// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import Forwarding
internal import HostNetwork
internal import Inet

/// Keeps containers' replies to forwarded clients off their secondary interfaces (`ReplyRoutes`).
struct ReplyRouter {
  private let host: any HostNetworking
  /// By netnsid.
  var states: [Int32: ReplyRoutingState] = [:]
  /// Whether hosts may forward connections here with the client's address.
  private var keepsSource: Bool = false
  /// The ports that have been the target of such forwarding. A connection can outlast its export.
  private var forwardedPorts: Set<PortIndex> = []

  init(_ host: any HostNetworking) { self.host = host }

  var isFailing: Bool { states.values.contains { $0.lastingError != nil } }

  /// Returns whether the value has changed.
  mutating func setKeepsSource(_ new: Bool) -> Bool {
    guard new != keepsSource else { return false }
    keepsSource = new
    if !new { forwardedPorts = [] }
    return true
  }

  /// Returns the ports that are new.
  mutating func addForwardedPorts(_ ports: Set<PortIndex>) -> Set<PortIndex> {
    ports.filter { forwardedPorts.insert($0).inserted }
  }

  mutating func forget(_ port: PortIndex) { forwardedPorts.remove(port) }

  /// Starts afresh in a namespace whose interfaces have changed.
  mutating func reset(_ id: Int32, isInherited: Bool) {
    var state = ReplyRoutingState()
    state.hasRules = states[id]?.hasRules ?? isInherited
    states[id] = state
  }

  /// Updates the routing rules. Returns whether the namespace's table has to change too.
  mutating func route(_ id: Int32, _ namespace: AttachedNamespace) -> Bool {
    guard namespace.isMultihomed, var state = states[id] else { return false }
    let isOn: Bool = !forwardedPorts.isDisjoint(with: namespace.ports)
    state.update(namespace.interfaces, isOn: isOn, host: host)
    return states.updateValue(state, forKey: id)?.routes != state.routes
  }

  /// Call once per second.
  mutating func tick() { for id in states.keys { states[id]?.tick() } }

  func problems(in inventory: NamespaceInventory) -> [Problem] {
    let errors = states.compactMapValues(\.lastingError).sorted { $0.key < $1.key }
    let names: [String] = errors.compactMap {
      inventory.namespaces[$0.key]?.overlayAddresses.first?.description
    }
    guard let error = errors.first?.value, let list = names.abridged else { return [] }
    return [
      Problem(
        .clientAddressHidden,
        "\(list) will see a host in place of the clients of published ports: \(error); weftd needs"
          + " policy routing, nftables with nft_socket, and access to the container's namespace"
          + " path")
    ]
  }
}
