// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Config
internal import ControlPlane
internal import Dispatch
internal import FastPath
internal import FoundationEssentials
internal import HostAPI
internal import HostNetwork
internal import Inet
internal import Posix
internal import Store

/// Converts a Weave Net host to the state of a stopped weftd, or back.
///
/// No Weave Net state is deleted. Containers keep their interfaces, routes and connections; only
/// the host-side veth ends are detached from the bridge.
struct WeaveHostMigration {
  private let migrationState: WeaveMigrationState
  private let configuration: Configuration

  /// `file` is weftd's configuration, if any.
  private init(_ state: WeaveMigrationState, file: String?) throws {
    guard !DaemonLock.isTaken else {
      throw DaemonError(.unavailable, "weftd is running: run 'weft stop'")
    }
    migrationState = state
    configuration = try file.map { try .load(path: $0) } ?? .parse(text: "[mesh]", file: "")
  }

  init(_ journal: DaemonTasks.WeaveJournal) throws {
    guard let bytes = FileManager.default.contents(atPath: journal.path),
      let state = try? JSONCoding.decode(WeaveMigrationState.self, from: bytes)
    else {
      throw DaemonError(
        .usage, "\(journal.path) is not in the format that 'weft launch' writes: remove it")
    }
    try self.init(state, file: journal.configuration)
  }

  /// Completes the state from the interfaces of a host on which Weft has never run.
  static func survey(_ state: WeaveMigrationState) throws -> WeaveMigrationState {
    let store: String = try WeaveHostMigration(state, file: nil).configuration.storePath
    guard !FileManager.default.fileExists(atPath: store) else {
      throw DaemonError(.unavailable, "Weft has run here before: move its store \(store) away")
    }
    var surveyed: WeaveMigrationState = state
    try surveyed.survey()
    return surveyed
  }

  // MARK: Migration

  func take() throws {
    var netlink = try NetlinkSocket()
    let mtu: Int = migrationState.mtu ?? WeaveMigrationState.defaultMTU
    var pairs: [AttachmentReport] = []
    var changes: [StoreChange] = []
    for container in migrationState.containers {
      guard let link = try hostEnd(of: container, &netlink) else { continue }
      var pair: AttachmentReport = container.pair
      if let path = linkPath(of: pair), let identifier = pair.container {
        try FileManager.default.createDirectory(
          atPath: linkDirectory, withIntermediateDirectories: true)
        try? FileManager.default.removeItem(atPath: path)
        try FileManager.default.createSymbolicLink(atPath: path, withDestinationPath: pair.netns)
        pair.netns = path
        changes.append(StoreChange(.dockerContainer, identifier, ["addresses": pair.addresses]))
      }
      try adopt(link, as: pair, &netlink)
      try setMTU(min(mtu, container.mtu), of: link, pair, &netlink)
      pairs.append(pair)
    }
    try setTunnels(up: false, &netlink)
    if let bridge = try netlink.link(named: WeaveMigrationState.bridge),
      !migrationState.exposed.isEmpty
    {
      // Reverse order, because deleting a primary address also deletes its secondaries.
      for prefix in migrationState.exposed.reversed() {
        try netlink.removeAddress(prefix, from: bridge.index)
      }
      // Reuse the bridge's MAC address, which containers have cached for the host.
      var options = HostVethPair.Options(queueCount: 1, mtu: mtu)
      options.mac = bridge.mac.flatMap { $0.isStation ? $0 : nil }
      _ = try HostVethPair.create(options)
      // weftd would assign the pods' gateway only a second after its start.
      if migrationState.isNode == true, let link = try netlink.link(named: "weft0") {
        for prefix in migrationState.exposed { try netlink.addAddress(prefix, to: link.index) }
      }
    }
    changes +=
      try migrationState.data()?.inheritance(containers: pairs, exposed: migrationState.exposed)
      ?? []
    if migrationState.isNode == true {
      changes += ControlPlane.SavedState.inheritance(pods: pairs, exposed: migrationState.exposed)
    }
    try StoreDatabase(path: configuration.storePath).write(changes)
  }

  /// Deletes the bridge, the router's own veth pairs and its tunnels.
  static func removeBridge() throws {
    var netlink = try NetlinkSocket()
    for name in ["vethwe-bridge", "vxlan-6784", WeaveMigrationState.bridge] {
      guard let link = try netlink.link(named: name) else { continue }
      _ = try netlink.deleteLink(link.index)
    }
  }

  private func adopt(
    _ link: HostNetwork.Link, as pair: AttachmentReport, _ netlink: inout NetlinkSocket
  ) throws {
    var changes = LinkChanges()
    changes.alias = try AttachmentRecord(
      containerInterface: pair.interface, mac: pair.mac, addresses: pair.addresses,
      namespaceInode: try NetworkNamespace(path: pair.netns).identity.inode,
      namespacePath: pair.netns, isIsolated: pair.pod == nil ? nil : true
    ).encoded()
    try netlink.change(link.index, changes)
    // A rollback by an earlier release may have left markers on the interface.
    try removePolicyMarkers(of: link, &netlink)
    try netlink.silence(link)
    try netlink.setBridge(nil, of: link)
  }

  // MARK: Rollback

  /// Rolls the migration back. Idempotent, and continues past individual failures.
  func giveBack() throws {
    var netlink = try NetlinkSocket()
    var failures: [String] = []
    func attempt(_ work: () throws -> Void) {
      do { try work() } catch { failures.append("\(error)") }
    }
    if try netlink.link(named: WeaveMigrationState.bridge) == nil,
      try migrationState.containers.contains(where: { try hostEnd(of: $0, &netlink) != nil })
    {
      throw DaemonError(.unavailable, "the bridge is gone: ip link add weave up type bridge")
    }
    attempt { try HostVethPair.remove() }
    if let bridge = try netlink.link(named: WeaveMigrationState.bridge) {
      for container in migrationState.containers {
        attempt { try giveBack(container, to: bridge, &netlink) }
      }
      let present: [IPv4Prefix] = try netlink.addresses(of: bridge.index).map(\.prefix)
      for prefix in migrationState.exposed where !present.contains(prefix) {
        attempt { try netlink.addAddress(prefix, to: bridge.index) }
      }
    }
    FastPath.removeLeftovers(underlay: configuration.underlay.interface)
    attempt { try setTunnels(up: true, &netlink) }
    let done = DispatchSemaphore(value: 0)
    KernelPacketFilter().enforce(FirewallRules()) { _ in done.signal() }
    done.wait()
    guard failures.isEmpty else { throw DaemonError(.failed, failures.joined(separator: "\n")) }
    // Detach containers added since the migration, because Weave Net will reuse their addresses.
    for pair in try RecoveredAttachments.read().attachments { try pair.detach() }
    // Delete the store: its copy of the IPAM ring becomes stale and must never be reused.
    for path in ["-wal", ""].map({ configuration.storePath + $0 })
    where FileManager.default.fileExists(atPath: path) {
      try FileManager.default.removeItem(atPath: path)
    }
  }

  private func giveBack(
    _ container: WeaveMigrationState.Container, to bridge: HostNetwork.Link,
    _ netlink: inout NetlinkSocket
  ) throws {
    guard let link = try hostEnd(of: container, &netlink) else { return }
    if let path = linkPath(of: container.pair) { try? FileManager.default.removeItem(atPath: path) }
    try netlink.setBridge(bridge.index, of: link)
    if container.hasHairpin { try netlink.allowHairpin(of: link) }
    try netlink.removeProgram(of: link)
    FastPath.removeFilter(from: link.name)
    try removePolicyMarkers(of: link, &netlink)
    var changes = LinkChanges()
    (changes.alias, changes.isARPOn) = ("", true)
    try netlink.change(link.index, changes)
    try setMTU(container.mtu, of: link, container.pair, &netlink)
  }

  // MARK: Helpers

  private var linkDirectory: String {
    configuration.api.socket.split(separator: "/").dropLast().map { "/\($0)" }.joined()
      + "/\(DockerName.linkDirectory)"
  }

  /// Returns the namespace symlink for a Docker container that weftd reattaches at each start; nil
  /// for others.
  private func linkPath(of pair: AttachmentReport) -> String? {
    guard let identifier = pair.container,
      pair.interface == AttachSpecification.defaultInterfaceName,
      DockerName.isIdentifier(identifier, length: DockerName.shortLength)
    else { return nil }
    return "\(linkDirectory)/\(identifier)"
  }

  /// Returns the host end of the veth pair; nil if the container has exited.
  private func hostEnd(
    of container: WeaveMigrationState.Container, _ netlink: inout NetlinkSocket
  ) throws -> HostNetwork.Link? {
    try netlink.link(named: container.pair.hostInterface).flatMap { $0.kind == "veth" ? $0 : nil }
  }

  /// Removes the alternative interface names, such as `weft-restricted-egress-17`, in which weftd
  /// records a container's policy state (`PolicyAltNameMarkers`).
  ///
  /// A migration starts with a new store. If weftd finds a marker for which the store has no
  /// record, it assumes that the container's rules were lost, and blocks the container.
  private func removePolicyMarkers(
    of link: HostNetwork.Link, _ netlink: inout NetlinkSocket
  ) throws {
    for name in link.otherNames where name.hasPrefix("weft-") {
      try netlink.setAltName(name, isGiven: false, of: link.index)
    }
  }

  private func setMTU(
    _ mtu: Int, of link: HostNetwork.Link, _ pair: AttachmentReport, _ netlink: inout NetlinkSocket
  ) throws {
    guard mtu != link.mtu, let inner = link.peerIndex else { return }
    let namespace = try NetworkNamespace(path: pair.netns)
    // The PID in the namespace path may have been reused.
    guard try netlink.number(of: namespace) == link.peerNamespace else { return }
    var changes = LinkChanges()
    changes.mtu = mtu
    try netlink.change(link.index, changes)
    try namespace.run { [changes] () throws(HostNetworkError) in
      var inside = try NetlinkSocket()
      try inside.change(inner, changes)
    }
  }

  /// Sets Weave Net's VXLAN devices up or down. A device that is down releases its UDP port.
  private func setTunnels(up: Bool, _ netlink: inout NetlinkSocket) throws {
    var changes = LinkChanges()
    changes.isUp = up
    for name in migrationState.tunnels {
      if let link = try netlink.link(named: name) { try netlink.change(link.index, changes) }
    }
  }
}
