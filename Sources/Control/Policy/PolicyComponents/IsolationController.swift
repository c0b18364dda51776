// SPDX-License-Identifier: Apache-2.0

package import Components
internal import Config
package import Forwarding
internal import IPAM
package import Inet
package import Mesh
internal import Routing

/// Computes the rules that confine containers to their own addresses and subnets, from the
/// attachments and the configuration.
package final class IsolationController: Component {
  /// Bounds a worker's per-frame subnet scan. A longer list collapses to 0.0.0.0/0.
  private static let subnetCountMax: Int = 1024

  private var options: Configuration.Isolation
  /// The IPAM range, or nil if it may overlap another network.
  private let range: IPv4Prefix?
  private let prefix: ContainerIPv6Prefix?
  private var containersByPort: [PortIndex: AttachedContainer] = [:]
  private var hostAddresses: [IPv4Prefix] = []
  /// The subnets of named networks that overlap an older one. Their traffic is dropped.
  private var blocked: Set<IPv4Prefix> = []
  /// The subnets of the cluster's named networks outside `range`.
  private var outside: Set<IPv4Prefix> = []
  /// A container with one of these addresses is isolated whatever the configuration says.
  private var lost: Set<IPv4Address> = []
  private var lastEmitted = IsolationRules()
  /// Whether a `Message.isolationDue` is queued. Startup restores hundreds of containers at once.
  private var isDue: Bool = false

  package init(_ options: ControlPlaneOptions) {
    (self.options, prefix) = (options.config.isolation, options.ipv6Prefix)
    range = options.allocation.flatMap { $0.isRangeInDoubt ? nil : $0.settings.range }
  }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .attachedContainer(let port, let attachedContainer)
    where containersByPort[port] != attachedContainer:
      containersByPort[port] = attachedContainer
    case .configured(let wanted): options = wanted.config.isolation
    case .hostAddresses(let addresses) where addresses != hostAddresses: hostAddresses = addresses
    case .addressesLost(let addresses): lost = addresses
    default: return
    }
    if !isDue { outbox.send(.isolationDue) }
    isDue = true
  }

  /// Drops the traffic of local containers in these subnets.
  package func block(_ subnets: Set<IPv4Prefix>, _ outbox: inout EventOutbox) {
    guard subnets != blocked else { return }
    blocked = subnets
    updateRules(&outbox)
  }

  /// Treats these subnets like the IPAM range: their addresses belong to containers.
  package func isolate(_ subnets: Set<IPv4Prefix>, _ outbox: inout EventOutbox) {
    guard subnets != outside else { return }
    outside = subnets
    updateRules(&outbox)
  }

  private func permitted(_ container: AttachedContainer) -> IsolationRules.PermittedSourceAddresses
  {
    guard !blocked.isEmpty || !lost.isEmpty else { return container.identity }
    // A port without any address would receive from all subnets.
    let unusable = IPv4Prefix(IPv4Address(bits: .max), clamping: 32)
    return IsolationRules.PermittedSourceAddresses(
      mac: container.identity.mac,
      addresses: container.identity.addresses.map {
        blocked.contains($0.subnet) || lost.contains($0.address) ? unusable : $0
      })
  }

  package func updateRules(_ outbox: inout EventOutbox) {
    let rules = rules
    if rules != lastEmitted { outbox.emit(.isolation(rules)) }
    (lastEmitted, isDue) = (rules, false)
  }

  private var rules: IsolationRules {
    var rules = IsolationRules()
    rules.prefix = prefix
    let (isOn, isDefault): (Bool, Bool) = (options.scope != .off, options.scope == .all)
    rules.ports = containersByPort.compactMapValues { container in
      let isIsolated: Bool = isOn && container.isIsolated ?? isDefault
      return isIsolated || container.identity.addresses.contains { lost.contains($0.address) }
        ? permitted(container) : nil
    }
    guard isOn else { return rules }
    // Needed even without isolated ports: the host must not route between remote containers.
    rules.subnets = subnets(
      rules.ports.isEmpty ? [] : containersByPort.values.flatMap(\.identity.addresses))
    rules.ipv6Prefixes = options.ipv6Prefixes
    rules.etherTypes = options.otherEtherTypes == .pass ? nil : options.etherTypes
    rules.gateway = .host
    let isNested: Bool = hostAddresses.contains { outer in
      hostAddresses.contains { $0.length > outer.length && outer.contains($0.address) }
    }
    if isNested { rules.gatewayAddresses = hostAddresses }
    return rules
  }

  /// Returns the configured subnets and those of `addresses`, omitting nested ones.
  private func subnets(_ addresses: [IPv4Prefix]) -> [IPv4Prefix] {
    let all = addresses + options.subnets + Array(outside) + [range].compactMap(\.self)
    let known = Set(all.map(\.subnet))
      .sorted { ($0.address.bits, $0.length) < ($1.address.bits, $1.length) }
    var widest: [IPv4Prefix] = []
    for subnet in known where widest.last?.contains(subnet.address) != true {
      widest.append(subnet)
    }
    return widest.count > Self.subnetCountMax
      ? [IPv4Prefix(IPv4Address(bits: 0), clamping: 0)] : widest
  }

  package func isIsolated(_ port: PortIndex) -> Bool { lastEmitted.ports[port] != nil }
}
