// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Forwarding
internal import HostComponents
internal import HostNetwork
internal import Inet

/// The network namespace of a container that has an overlay interface.
struct AttachedNamespace {
  var ports: [PortIndex] = []
  var interfaces: [ContainerInterface] = []
  var vlanInterfaces: [InterfaceIndex] = []
  /// Bridges to nested containers or virtual machines.
  var internalBridges: [InterfaceIndex] = []
  var hostEnds: [HostEnd] = []
  /// Whether it has had a secondary interface, or Docker can add one while weftd is down.
  var isMultihomed: Bool = false
  var isOfDocker: Bool = false
  /// Whether an interface comes from Weft's Docker network driver.
  var hasDriverEndpoint: Bool = false
  var secondaryAddresses: [UnderlayAddress] = []

  var weftInterfaces: [InterfaceIndex] { interfaces.compactMap(\.peer?.index) + vlanInterfaces }
  var overlayAddresses: [IPv4Address] { interfaces.flatMap(\.record.addresses).map(\.address) }
  /// Attachments may name the namespace by different paths.
  var references: [NamespaceReference] {
    interfaces.map { .init(path: $0.record.namespacePath, inode: $0.record.namespaceInode) }
  }
}

/// Knows the namespaces of attached containers, and finds their secondary interfaces.
struct NamespaceInventory {
  /// Namespaces checked each second for changes that cause no event.
  static let auditsPerSecond: Int = 4
  /// Bounds what one container can add to the tables of the others.
  private static let addressCountMax: Int = 256
  private static let bridgeCountMax: Int = 256

  private let host: any HostNetworking
  /// By netnsid.
  private(set) var namespaces: [Int32: AttachedNamespace] = [:]
  private(set) var idsByPort: [PortIndex: Int32] = [:]
  private var changedIDs: Set<Int32> = []
  /// The interfaces from which `namespaces` was built.
  private var grouped: [Int32: [PortIndex: ContainerInterface]] = [:]
  private var dueScans: Set<Int32> = []
  private var failedScans: Set<Int32> = []
  /// The netnsids still to be checked in this round for missed addresses and routes.
  private var pendingScans: [Int32] = []

  init(_ host: any HostNetworking) { self.host = host }

  var multihomed: [Int32: AttachedNamespace] { namespaces.filter(\.value.isMultihomed) }

  func multihomed(at port: PortIndex) -> (key: Int32, value: AttachedNamespace)? {
    namespaces.first { $1.isMultihomed && $1.ports.contains(port) }
  }

  func id(ofInode inode: UInt64) -> Int32? {
    namespaces.first { $0.value.interfaces.first?.record.namespaceInode == inode }?.key
  }

  mutating func markMultihomed(_ id: Int32) {
    namespaces[id]?.isMultihomed = true
    changedIDs.insert(id)
  }

  /// Returns the namespaces that have appeared, changed or gone since the last call.
  mutating func takeChanges() -> Set<Int32> { exchange(&changedIDs, with: []) }

  /// Rebuilds the namespaces whose attachments have changed, and returns their earlier state.
  mutating func group(_ attachments: AttachmentTable) -> [(id: Int32, before: AttachedNamespace?)] {
    var changed: [Int32] = attachments.byNamespace.compactMap { grouped[$0] == $1 ? nil : $0 }
    changed += grouped.keys.filter { attachments.byNamespace[$0] == nil }
    grouped = attachments.byNamespace
    return changed.map { ($0, rebuild($0, from: attachments)) }
  }

  private mutating func rebuild(
    _ id: Int32, from attachments: AttachmentTable
  ) -> AttachedNamespace? {
    let veths: [ContainerAttachment] = attachments.byNamespace[id, default: [:]]
      .filter { $1.record.isVeth && !$1.record.isAwaited }
      .keys.sorted { $0.number < $1.number }.compactMap { attachments[$0] }
    let overlay: [ContainerAttachment] = veths.filter { $0.vlan == nil }
    changedIDs.insert(id)
    for port in namespaces[id]?.ports ?? [] where idsByPort[port] == id { idsByPort[port] = nil }
    for attachment in overlay { idsByPort[attachment.port] = id }
    guard !overlay.isEmpty else { return namespaces.removeValue(forKey: id) }
    var new = AttachedNamespace(ports: overlay.map(\.port), interfaces: overlay.map(\.interface))
    new.vlanInterfaces = veths.filter { $0.vlan != nil }.compactMap(\.interface.peer?.index)
    new.isOfDocker = overlay.contains { $0.report.isDockerEndpoint }
    new.isMultihomed = namespaces[id]?.isMultihomed == true || new.isOfDocker
    new.hasDriverEndpoint = overlay.contains(where: \.isDockerEndpoint)
    dueScans.insert(id)
    return namespaces.updateValue(new, forKey: id)
  }

  // MARK: Scans

  mutating func observe(_ event: Event) {
    switch event {
    case .hostChanged(let events):
      // The host's rules match host ends by name, so they must follow a rename.
      for case .linkChanged(let link) in events {
        guard let id = link.peerNamespace, let ends = namespaces[id]?.hostEnds,
          ends.contains(where: { $0.index == link.index && $0.name != link.name })
        else { continue }
        dueScans.insert(id)
      }
    case .containersChanged(let events):
      for event in events {
        switch event {
        case .changed(_, let id), .rerouted(let id): dueScans.insert(id)
        case .overflow: dueScans.formUnion(namespaces.keys)
        }
      }
    case .second: dueScans.formUnion(exchange(&failedScans, with: []))
    default: break
    }
  }

  mutating func scheduleScans(where isAffected: (AttachedNamespace) -> Bool) {
    dueScans.formUnion(namespaces.filter { isAffected($1) }.keys)
  }

  /// Schedules the next few namespaces in turn.
  mutating func scheduleAudit() {
    if pendingScans.isEmpty { pendingScans = Array(multihomed.keys) }
    dueScans.formUnion(pendingScans.suffix(Self.auditsPerSecond))
    pendingScans = pendingScans.dropLast(Self.auditsPerSecond)
  }

  mutating func takeDueScans() -> Set<Int32> { exchange(&dueScans, with: []) }

  /// Reads a namespace's secondary interfaces, and returns whether they have changed.
  mutating func scan(_ id: Int32) -> Bool {
    guard let namespace = namespaces[id] else { return false }
    let found: SecondaryLinks
    do {
      found = try host.secondaryLinks(inNamespace: id, excluding: namespace.weftInterfaces)
    } catch {
      // Assume a secondary interface; the audit scans again.
      failedScans.insert(id)
      found = SecondaryLinks(
        addresses: namespace.secondaryAddresses, internalBridges: namespace.internalBridges,
        hostEnds: namespace.hostEnds)
    }
    guard found.addresses != nil || namespace.isMultihomed else { return false }
    let addresses: [UnderlayAddress] = Array((found.addresses ?? []).prefix(Self.addressCountMax))
    let bridges: [InterfaceIndex] = Array(found.internalBridges.prefix(Self.bridgeCountMax))
    let isUnchanged: Bool =
      addresses == namespace.secondaryAddresses && bridges == namespace.internalBridges
      && found.hostEnds == namespace.hostEnds
    if namespace.isMultihomed, isUnchanged { return false }
    namespaces[id]?.internalBridges = bridges
    namespaces[id]?.hostEnds = found.hostEnds
    namespaces[id]?.secondaryAddresses = addresses
    markMultihomed(id)
    return true
  }
}
