// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import Forwarding
internal import HostNetwork
internal import Inet
internal import Logging

/// Keeps the nftables table in each container's namespace equal to its `ContainerFirewall`.
struct ContainerTableEnforcer {
  private struct Table {
    /// The rules in the namespace's nftables; nil if unknown, as after a restart.
    var installed: ContainerFirewall?
    /// The nftables generation ID after Weft's last change, to detect changes by others.
    var generation: UInt64?
    var error: HostNetworkError?
    /// Whether a retry has failed too. A single failure is normal while a container exits.
    var isFailing: Bool = false
  }

  private static let openConnectionCountMax: Int = 64

  private let dependencies: Dependencies
  /// By netnsid.
  private var tables: [Int32: Table] = [:]
  /// The namespaces whose table was modified by others, or could not be installed.
  private(set) var idsToRepair: Set<Int32> = []
  private var idsWithReplies: Set<Int32> = []
  /// Connections that add resolved addresses, by netnsid. Each keeps its namespace alive, and so
  /// closes after an idle second unless Docker will report the container's exit.
  private var resolving: [Int32: (netfilter: any ContainerNetfilter, isIdle: Bool)] = [:]
  /// The netnsids still to be checked in this round for modified tables.
  private var pendingAudits: [Int32] = []
  private var dueRetries: Set<Int32> = []

  init(_ dependencies: Dependencies) { self.dependencies = dependencies }

  var idsWithLog: [Int32] { tables.keys.filter { loggingFirewall(of: $0) != nil } }

  /// Returns the installed firewall, if its table logs packets.
  func loggingFirewall(of id: Int32) -> ContainerFirewall? {
    tables[id]?.installed.flatMap { $0.logsPackets ? $0 : nil }
  }

  /// The ports whose containers have working `ReplyRoutes`, with their secondary addresses.
  func replyPorts(in inventory: NamespaceInventory) -> [PortIndex: [IPv4Address]] {
    var all: [PortIndex: [IPv4Address]] = [:]
    for id in idsWithReplies {
      guard let routed = tables[id]?.installed?.replies?.interfaces,
        let namespace = inventory.namespaces[id]
      else { continue }
      for (port, interface) in zip(namespace.ports, namespace.interfaces)
      where interface.peer.map({ routed.contains($0.index) }) == true {
        all[port] = namespace.secondaryAddresses.compactMap(\.ipv4)
      }
    }
    return all
  }

  func problems(in inventory: NamespaceInventory) -> [Problem] {
    let failing = tables.filter(\.value.isFailing).sorted { $0.key < $1.key }
    let names: [String] = failing.map {
      inventory.namespaces[$0.key]?.overlayAddresses.first?.description ?? "(no address)"
    }
    guard let error = failing.first?.value.error, let list = names.abridged else { return [] }
    return [
      Problem(
        .policiesNotEnforced,
        "cannot enforce policies and isolation on the non-Weft interfaces of \(list): \(error);"
          + " weftd needs nftables with conntrack, and access to the container's namespace path")
    ]
  }

  /// Returns whether the namespace may still have a table.
  mutating func forget(_ id: Int32) -> Bool {
    resolving[id] = nil
    defer { reindex(id) }
    return tables.removeValue(forKey: id)?.installed?.isEmpty != true
  }

  /// Call after a table's rules or error have changed.
  private mutating func reindex(_ id: Int32) {
    idsToRepair.remove(id)
    idsWithReplies.remove(id)
    guard let table: Table = tables[id] else { return }
    if table.installed == nil || table.error != nil { idsToRepair.insert(id) }
    if table.installed?.replies != nil { idsWithReplies.insert(id) }
  }

  /// Call once per second. Returns whether a table was modified by others, or is due for a retry.
  ///
  /// A quiet host without policies checks only one namespace.
  mutating func audit(_ inventory: NamespaceInventory, isQuiet: Bool) -> Bool {
    resolving = resolving.filter {
      !$1.isIdle || inventory.namespaces[$0]?.hasDriverEndpoint == true
    }
    .mapValues { ($0.netfilter, true) }
    dueRetries = idsToRepair.filter { tables[$0]?.error != nil }
    if pendingAudits.isEmpty { pendingAudits = Array(tables.keys) }
    let isThorough: Bool = !isQuiet || tables.values.contains { $0.installed?.hasPolicy == true }
    var isModified: Bool = false
    for _ in 0..<(isThorough ? NamespaceInventory.auditsPerSecond : 1) {
      guard let id = pendingAudits.popLast(), let namespace = inventory.namespaces[id],
        tables[id]?.installed?.isEmpty == false,
        let generation = try? connect(to: namespace.references).generation(),
        generation != tables[id]?.generation
      else { continue }
      tables[id]?.installed = nil
      reindex(id)
      isModified = true
    }
    return isModified || !dueRetries.isEmpty
  }

  /// `willReplaceLog` can read what the table of the old firewall has logged, before that is lost.
  mutating func install(
    _ firewalls: [Int32: ContainerFirewall], in inventory: NamespaceInventory,
    replies: inout ReplyRouter,
    willReplaceLog: (Int32, ContainerFirewall, any ContainerNetfilter) -> Void
  ) {
    var connections: [any ContainerNetfilter] = []
    defer { withExtendedLifetime(connections) {} }
    for (id, var firewall) in firewalls {
      var table: Table = tables[id] ?? Table()
      guard firewall != table.installed || table.error != nil,
        let references = inventory.namespaces[id]?.references
      else { continue }
      // An absent table has no interfaces to exempt.
      if firewall.isEmpty, table.installed?.isEmpty == true, table.error == nil { continue }
      if connections.count == Self.openConnectionCountMax { connections = [] }
      do throws(HostNetworkError) {
        let netfilter: any ContainerNetfilter = try connect(to: references)
        connections.append(netfilter)
        if let old = loggingFirewall(of: id) { willReplaceLog(id, old, netfilter) }
        if let error = try Self.install(&firewall, with: netfilter) {
          replies.states[id]?.giveUp(after: error)
        }
        table.generation = try netfilter.generation()
        (table.installed, table.error) = (firewall, nil)
      } catch {
        // An unrestricted container needs neither nftables nor a reachable namespace.
        firewall.replies = nil
        firewall.logsPassedPackets = false
        let isHarmless: Bool = firewall.isEmpty && table.installed?.isEmpty != false
        if isHarmless { table.installed = firewall }
        if isHarmless, replies.states[id]?.routes != nil { replies.states[id]?.fail(error) }
        table.error = isHarmless ? nil : error
      }
      if let error = table.error, dueRetries.contains(id), !table.isFailing {
        table.isFailing = true
        warn("cannot update container firewall", references, error)
      }
      if table.error == nil { table.isFailing = false }
      tables[id] = table
      reindex(id)
    }
    dueRetries = []
  }

  /// A kernel that lacks a module for the reply routes or for the log must still filter, so
  /// `firewall` loses what cannot be installed. Returns the error that cost it the reply routes.
  private static func install(
    _ firewall: inout ContainerFirewall, with netfilter: any ContainerNetfilter
  ) throws(HostNetworkError) -> HostNetworkError? {
    do {
      try netfilter.install(firewall)
      return nil
    } catch {
      let hadReplies: Bool = firewall.replies.take() != nil
      guard hadReplies || exchange(&firewall.logsPassedPackets, with: false) else { throw error }
      _ = try install(&firewall, with: netfilter)
      return hadReplies ? error : nil
    }
  }

  /// Extends a set in place. Returns whether the table has to be installed again instead.
  mutating func add(
    _ addresses: Set<UnderlayAddress>, to set: ResolvedAddressSet, in id: Int32,
    _ namespace: AttachedNamespace
  ) -> Bool {
    do throws(HostNetworkError) {
      let netfilter: any ContainerNetfilter =
        if let open = resolving[id] { open.netfilter } else {
          try connect(to: namespace.references)
        }
      resolving[id] = (netfilter, false)
      try netfilter.add(addresses, to: set)
      tables[id]?.generation? += 1
      return false
    } catch {
      resolving[id] = nil
      tables[id]?.installed = nil
      reindex(id)
      return tables[id]?.error == nil
    }
  }

  func servers(of namespace: AttachedNamespace) -> [UnderlayAddress: Bool] {
    do { return try connect(to: namespace.references).servers() } catch {
      warn("cannot read container's connections", namespace.references, error)
      return [:]
    }
  }

  func uninstall(from namespace: [NamespaceReference]) {
    do throws(HostNetworkError) {
      try connect(to: namespace).install(ContainerFirewall())
    } catch .namespaceMissing, .namespaceReplaced, .notANetworkNamespace {
      // The table went with the container.
    } catch {
      warn("cannot remove container firewall", namespace, error)
    }
  }

  func connect(
    to namespace: [NamespaceReference]
  ) throws(HostNetworkError) -> any ContainerNetfilter {
    var failure: HostNetworkError = .namespaceMissing(path: "")
    for reference in namespace {
      do { return try dependencies.host.netfilter(in: reference) } catch { failure = error }
    }
    throw failure
  }

  private func warn(
    _ message: Logger.Message, _ namespace: [NamespaceReference], _ error: HostNetworkError
  ) {
    let path: String = namespace.first?.path ?? ""
    dependencies.logger.warning(message, metadata: ["netns": "\(path)", "problem": "\(error)"])
  }
}
