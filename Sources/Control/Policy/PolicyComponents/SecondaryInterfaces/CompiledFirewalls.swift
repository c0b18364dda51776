// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import HostNetwork
internal import Inet

/// The firewalls of the multihomed containers. Compiles one again only if its inputs have changed.
struct CompiledFirewalls {
  /// In the order of their netnsids.
  private(set) var containers: [HostEndFirewall.Container] = []
  private(set) var compilationCount: Int = 0
  /// The netnsid of each of `containers`.
  private var ids: [Int32] = []
  /// The namespaces that a policy or isolation restricts.
  private var restricted: [Int32: [NamespaceReference]] = [:]
  /// The namespaces whose published ports only the previous daemon knew.
  private var inherited: Set<Int32> = []
  private var compiler = ContainerFirewallCompiler()

  var hasRestrictions: Bool { !restricted.isEmpty }

  var host: HostEndFirewall {
    var host = HostEndFirewall()
    host.logsPassedPackets = compiler.inputs.isRecordingFlows && !containers.isEmpty
    guard hasRestrictions || host.logsPassedPackets else { return host }
    (host.containers, host.hostAddresses) = (containers, compiler.inputs.hostAddresses)
    host.filteredNamespaces = ids.flatMap { restricted[$0] ?? [] }
    host.keepsPublishedPorts = !inherited.isEmpty
    return host
  }

  /// Returns the namespaces whose own part of `inputs` has changed since the last `update`.
  func outdated(by inputs: FirewallInputs, in inventory: NamespaceInventory) -> [Int32] {
    inputs.changedPorts(since: compiler.inputs).compactMap { inventory.idsByPort[$0] }
  }

  /// Returns the tables of the `changed` namespaces, and of those whose rules depend on them.
  ///
  /// `changed` must include the namespaces that are `outdated` or have gone.
  mutating func update(
    _ changed: Set<Int32>, in inventory: NamespaceInventory, inputs: FirewallInputs,
    replies: ReplyRouter
  ) -> [Int32: ContainerFirewall] {
    var due: Set<Int32> = changed
    if inputs.changesAllPorts(since: compiler.inputs) {
      compiler = ContainerFirewallCompiler(inputs)
      due.formUnion(ids)
    }
    due = compiler.update(due, in: inventory, inputs: inputs)
    var tables: [Int32: ContainerFirewall] = [:]
    for id in due.sorted() {
      restricted[id] = nil
      inherited.remove(id)
      guard let namespace = inventory.namespaces[id], namespace.isMultihomed else {
        store(nil, at: id)
        continue
      }
      let container: HostEndFirewall.Container = compile(id, namespace)
      store(container, at: id)
      var table: ContainerFirewall = container.firewall
      table.exemptInterfaces = namespace.weftInterfaces + namespace.internalBridges
      table.dns = inputs.egress.redirect(
        for: namespace.ports, from: namespace.overlayAddresses.first)
      table.replies = replies.states[id]?.routes
      table.logsPassedPackets = inputs.isRecordingFlows
      tables[id] = table
    }
    return tables
  }

  /// Returns the table of a container that has yet to get its interface. Call after `update`.
  mutating func startingTable(at port: PortIndex, address: IPv4Address?) -> ContainerFirewall {
    compilationCount += 1
    var table: ContainerFirewall = compiler.firewall(for: [port], of: nil, trustsHost: false)
    table.dns = compiler.inputs.egress.redirect(for: [port], from: address)
    return table
  }

  private mutating func compile(
    _ id: Int32, _ namespace: AttachedNamespace
  ) -> HostEndFirewall.Container {
    compilationCount += 1
    var container = HostEndFirewall.Container()
    var trustsHost: Bool = true
    for state in compiler.inputs.bindings.states(of: namespace) {
      switch state {
      case .known(let known): container.bindings = known
      case .awaited(_, isInherited: true): inherited.insert(id)
      // The host may be relaying for a client that no rule has checked yet.
      case .awaited: trustsHost = false
      }
    }
    container.hostEnds = namespace.hostEnds
    container.overlayAddresses = namespace.overlayAddresses.map { UnderlayAddress($0) }
    container.secondaryAddresses = namespace.secondaryAddresses.filter {
      !compiler.inputs.hostAddresses.contains($0)
    }
    container.firewall = compiler.firewall(for: namespace.ports, of: id, trustsHost: trustsHost)
    compiler.openBridges(of: namespace, in: &container.firewall)
    if !container.firewall.isEmpty { restricted[id] = namespace.references }
    return container
  }

  private mutating func store(_ container: HostEndFirewall.Container?, at id: Int32) {
    let index: Int = ids.partitionPoint { $0 < id }
    let end: Int = index < ids.count && ids[index] == id ? index + 1 : index
    ids.replaceSubrange(index..<end, with: container == nil ? [] : [id])
    containers.replaceSubrange(index..<end, with: container.map { [$0] } ?? [])
  }
}
