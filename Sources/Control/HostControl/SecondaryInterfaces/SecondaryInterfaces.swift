// SPDX-License-Identifier: Apache-2.0

package import ControlEvents
internal import ControlTypes
package import Forwarding
internal import HostNetwork
internal import Inet
internal import Logging
package import Mesh
internal import Reports
internal import Routing

/// Enforces policies and isolation on container interfaces that bypass the data plane, such as the
/// one on Docker's bridge, with an nftables table in the container's network namespace.
///
/// Events only mark work. `reconcile` does it once they have settled, so that a table never holds
/// an intermediate state (docs/internals/decisions/036-secondary-interfaces.md).
package final class SecondaryInterfaces: Component {
  /// Namespaces checked each second for changes that cause no event.
  private static let auditsPerSecond: Int = 4
  /// Bounds what one container can add to the tables of the others.
  private static let addressCountMax: Int = 256
  private static let bridgeCountMax: Int = 256
  private static let openConnectionCountMax: Int = 64

  private struct Namespace {
    var ports: [PortIndex] = []
    var interfaces: [ContainerInterface] = []
    var vlanInterfaces: [InterfaceIndex] = []
    var internalBridges: [InterfaceIndex] = []
    /// Whether the namespace has had a secondary interface, or Docker can add one while weftd is
    /// down.
    var isMultihomed: Bool = false
    var secondaryAddresses: [UnderlayAddress] = []
    /// Nil if unknown, as after a restart.
    var installed: ContainerFirewall?
    var generation: UInt64?
    var error: HostNetworkError?
    /// Set by a failed retry. A single failure is normal while a container exits.
    var isFailing: Bool = false

    var weftInterfaces: [InterfaceIndex] { interfaces.compactMap(\.peer?.index) + vlanInterfaces }
    var overlayAddresses: [IPv4Address] { interfaces.flatMap(\.record.addresses).map(\.address) }
  }

  private let dependencies: Dependencies
  /// By netnsid.
  private var namespaces: [Int32: Namespace] = [:]
  private var filters: [PortIndex: PortFilter] = [:]
  private var isolation = IsolationRules()
  private var hostAddresses: [UnderlayAddress] = []
  /// The previous daemon's tables stay until the stored policies have been evaluated.
  private var isConfigured: Bool = false
  private var needsGrouping: Bool = false
  private var needsCompiling: Bool = false
  private var pendingScans: Set<Int32> = []
  private var pendingAudits: [Int32] = []
  private var retries: Set<Int32> = []

  package init(_ dependencies: Dependencies) { self.dependencies = dependencies }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .configured: (isConfigured, needsGrouping) = (true, true)
    case .attached, .detached, .occupant(_, nil): needsGrouping = true
    case .filters(let new): (filters, needsCompiling) = (new, true)
    case .isolation(let new): (isolation, needsCompiling) = (new, true)
    case .hostChanged(let events):
      if events.contains(where: \.changesAddresses) { needsCompiling = true }
    case .containersChanged(let events):
      for event in events {
        switch event {
        case .changed(_, let id), .rerouted(let id): pendingScans.insert(id)
        case .overflow: pendingScans.formUnion(namespaces.keys)
        }
      }
    case .second: audit()
    default: break
    }
  }

  /// Call when a VLAN attachment appears or changes, which emits no `attached` event.
  package func vlanAttachmentChanged() { needsGrouping = true }

  /// Brings all tables up to date with the events so far.
  package func reconcile(_ attachments: [PortIndex: ContainerAttachment]) {
    guard isConfigured else { return }
    if needsGrouping { group(attachments) }
    for id in pendingScans { scan(id) }
    if needsCompiling || !retries.isEmpty { installAll() }
    (needsGrouping, needsCompiling, pendingScans, retries) = (false, false, [], [])
  }

  /// Removes all tables, when the daemon stops and detaches its containers.
  package func removeAll() { group([:]) }

  package var problems: [String] {
    let failing: [Namespace] = namespaces.filter(\.value.isFailing).sorted { $0.key < $1.key }
      .map(\.value)
    let names: [String] = failing.map { $0.overlayAddresses.first?.description ?? "(no address)" }
    guard let error = failing.first?.error, let list = names.abridged else { return [] }
    return [
      "cannot enforce policies and isolation on the non-Weft interfaces of \(list): \(error);"
        + " weftd needs nftables with conntrack, and access to the container's namespace path"
    ]
  }

  // MARK: Discovery

  private func group(_ attachments: [PortIndex: ContainerAttachment]) {
    var current: [Int32: Namespace] = [:]
    var vlanInterfaces: [Int32: [InterfaceIndex]] = [:]
    for (port, attachment) in attachments.sorted(by: { $0.key.number < $1.key.number }) {
      let record: AttachmentRecord = attachment.interface.record
      guard record.isVeth, !record.isAwaited, let peer = attachment.interface.peer,
        let id = peer.namespace
      else { continue }
      guard record.vlan == nil else {
        vlanInterfaces[id, default: []].append(peer.index)
        continue
      }
      current[id, default: Namespace()].ports.append(port)
      current[id]?.interfaces.append(attachment.interface)
    }
    for (id, namespace) in current {
      let previous: Namespace? = namespaces.removeValue(forKey: id)
      let vlans: [InterfaceIndex] = vlanInterfaces[id] ?? []
      if previous?.interfaces == namespace.interfaces, previous?.ports == namespace.ports,
        previous?.vlanInterfaces == vlans
      {
        current[id] = previous
        continue
      }
      current[id]?.vlanInterfaces = vlans
      current[id]?.isMultihomed =
        previous?.isMultihomed == true
        || namespace.ports.contains { attachments[$0]?.report.isDockerEndpoint == true }
      pendingScans.insert(id)
    }
    for detached in namespaces.values where detached.isMultihomed { uninstall(from: detached) }
    (namespaces, needsCompiling) = (current, true)
  }

  private func scan(_ id: Int32) {
    guard let namespace = namespaces[id] else { return }
    let found: SecondaryLinks
    do {
      found = try dependencies.host.secondaryLinks(
        inNamespace: id, excluding: namespace.weftInterfaces)
    } catch {
      // Assume a secondary interface; the audit scans again.
      found = SecondaryLinks(
        addresses: namespace.secondaryAddresses, internalBridges: namespace.internalBridges)
    }
    guard found.addresses != nil || namespace.isMultihomed else { return }
    let addresses: [UnderlayAddress] = Array((found.addresses ?? []).prefix(Self.addressCountMax))
    let bridges: [InterfaceIndex] = Array(found.internalBridges.prefix(Self.bridgeCountMax))
    let isUnchanged: Bool =
      addresses == namespace.secondaryAddresses && bridges == namespace.internalBridges
    if namespace.isMultihomed, isUnchanged { return }
    namespaces[id]?.internalBridges = bridges
    namespaces[id]?.isMultihomed = true
    namespaces[id]?.secondaryAddresses = addresses
    needsCompiling = true
  }

  /// Schedules retries, and looks for missed addresses and for tables that were modified.
  private func audit() {
    retries = Set(namespaces.filter { $0.value.error != nil }.keys)
    if pendingAudits.isEmpty { pendingAudits = Array(namespaces.filter(\.value.isMultihomed).keys) }
    for _ in 0..<Self.auditsPerSecond {
      guard let id = pendingAudits.popLast(), let namespace = namespaces[id] else { continue }
      pendingScans.insert(id)
      guard namespace.installed?.isEmpty == false,
        let generation = try? connect(to: namespace).generation(),
        generation != namespace.generation
      else { continue }
      namespaces[id]?.installed = nil
      needsCompiling = true
    }
  }

  // MARK: Installation

  private func installAll() {
    let multihomed: [Int32: Namespace] = namespaces.filter(\.value.isMultihomed)
    guard !multihomed.isEmpty else { return }
    if let prefixes = try? dependencies.host.underlayAddresses(of: nil) {
      hostAddresses = prefixes.map(\.address)
    }
    var compiler = ContainerFirewallCompiler(
      peers: multihomed.values.map {
        .init(overlay: $0.overlayAddresses, secondary: $0.secondaryAddresses)
      }, hostAddresses: hostAddresses, filters: filters, isolation: isolation)
    var connections: [any ContainerNetfilter] = []
    defer { withExtendedLifetime(connections) {} }
    for (id, var namespace) in multihomed {
      var firewall: ContainerFirewall = compiler.firewall(for: namespace.ports)
      firewall.exemptInterfaces = namespace.weftInterfaces + namespace.internalBridges
      guard firewall != namespace.installed || namespace.error != nil else { continue }
      if connections.count == Self.openConnectionCountMax { connections = [] }
      do throws(HostNetworkError) {
        let netfilter: any ContainerNetfilter = try connect(to: namespace)
        connections.append(netfilter)
        try netfilter.install(firewall)
        namespace.generation = try netfilter.generation()
        (namespace.installed, namespace.error) = (firewall, nil)
      } catch {
        // An unrestricted container needs neither nftables nor a reachable namespace.
        let isHarmless: Bool = firewall.isEmpty && namespace.installed?.isEmpty != false
        if isHarmless { namespace.installed = firewall }
        namespace.error = isHarmless ? nil : error
      }
      if let error = namespace.error, retries.contains(id), !namespace.isFailing {
        namespace.isFailing = true
        warn("cannot update container firewall", namespace, error)
      }
      if namespace.error == nil { namespace.isFailing = false }
      namespaces[id] = namespace
    }
  }

  private func uninstall(from namespace: Namespace) {
    guard namespace.installed?.isEmpty != true else { return }
    do throws(HostNetworkError) {
      try connect(to: namespace).install(ContainerFirewall())
    } catch .namespaceMissing, .namespaceReplaced, .notANetworkNamespace {
      // The table went with the container.
    } catch {
      warn("cannot remove container firewall", namespace, error)
    }
  }

  /// Tries each attachment, as they may name the namespace by different paths.
  private func connect(to namespace: Namespace) throws(HostNetworkError) -> any ContainerNetfilter {
    var failure: HostNetworkError = .namespaceMissing(path: "")
    for interface in namespace.interfaces {
      do { return try dependencies.host.netfilter(of: interface) } catch { failure = error }
    }
    throw failure
  }

  private func warn(_ message: Logger.Message, _ namespace: Namespace, _ error: HostNetworkError) {
    let path: String = namespace.interfaces.first?.record.namespacePath ?? ""
    dependencies.logger.warning(message, metadata: ["netns": "\(path)", "problem": "\(error)"])
  }
}

extension NetworkEvent {
  fileprivate var changesAddresses: Bool {
    switch self {
    case .addressChanged, .ipv6Changed(.some, _), .overflow: true
    default: false
    }
  }
}
