// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Components
package import Forwarding
internal import HostNetwork
package import Inet
package import Mesh
internal import Routing

/// Manages the uplinks of the VLANs that have local containers.
///
/// Nothing is persisted, because each attachment record names its VLAN.
package final class VLANController: Component {
  private let dependencies: Dependencies
  private var uplinks: [VLAN: VLANUplink] = [:]

  package init(_ dependencies: Dependencies) { self.dependencies = dependencies }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .attachedContainer(let port, nil):
      guard let vlan = uplinks.first(where: { $1.claims[port] != nil })?.key else { return }
      uplinks[vlan]?.set(nil, at: port)
      if uplinks[vlan]?.members.isEmpty == true { uplinks[vlan] = nil }
      emit(&outbox)
    case .hostChanged(let events):
      // A parent moved to another namespace may return with the same ifindex but without our
      // sockets.
      for case .linkRemoved(_, let name) in events {
        for vlan in Array(uplinks.keys) where vlan.parent == name { uplinks[vlan]?.close() }
      }
      reconcile { events.contains(where: $0.isConcerned) }
    case .second: reconcile { !$0.isOpen }
    case .minute: reconcile { _ in true }
    default: break
    }
  }

  /// The container stays a member until `Event.attachedContainer` reports the port as empty.
  package func add(_ member: VLANMember, at port: PortIndex, _ outbox: inout EventOutbox) {
    if uplinks[member.vlan] == nil, let free = freePort {
      uplinks[member.vlan] = VLANUplink(member.vlan, at: free, dependencies)
    }
    uplinks[member.vlan]?.set(member.mac, at: port)
    emit(&outbox)
  }

  private func reconcile(where isMeant: (VLANUplink) -> Bool) {
    for vlan in uplinks.filter({ isMeant($1) }).map(\.key) { uplinks[vlan]?.reconcile() }
  }

  private func emit(_ outbox: inout EventOutbox) {
    outbox.send(.tables(.vlans(VLANTable(uplinks.values.map { ($0.port, $0.members) }) { $1 })))
  }

  private var freePort: PortIndex? {
    let used = ports
    return PortIndex.uplinks.map { PortIndex($0) }.first { !used.contains($0) }
  }

  /// Restores all parent interfaces. The engine must have stopped.
  package func end() { uplinks = [:] }

  /// Returns a VLAN's parent link. Throws if it is unsuitable or the VLAN limit is reached.
  package func parent(of vlan: VLAN) throws(ControlPlaneError) -> Link {
    let link = try VLANUplink.parent(of: vlan, dependencies)
    let isKnown = uplinks.keys.contains { $0.number == vlan.number && $0.parent == link.name }
    guard isKnown || freePort != nil else {
      throw .refused(
        .limitReached,
        "the limit of \(uplinks.count) VLANs is reached; detach all containers of one VLAN first")
    }
    return link
  }

  /// Whether a container on the VLAN currently uses this MAC address, even if self-assigned.
  package func has(_ mac: MACAddress, on vlan: VLAN?) -> Bool {
    vlan.flatMap { uplinks[$0]?.members[mac] } != nil
  }

  package var ports: [PortIndex] { uplinks.values.map(\.port).sorted { $0.number < $1.number } }

  /// Returns an uplink's name, such as `eth1.100`, or nil for other ports.
  package func name(of port: PortIndex) -> String? {
    uplinks.first { $1.port == port }?.key.description
  }

  package var problems: [Problem] {
    var found: Set<Problem> = []
    for (vlan, uplink) in uplinks {
      if let problem = uplink.problem {
        found.insert(Problem(.vlanUnusable, "VLAN \(vlan.number): \(problem)"))
      }
      for (_, mac) in uplink.waiting {
        found.insert(
          Problem(
            .macDuplicated,
            "VLAN \(vlan.number): several containers have the MAC address \(mac), and only one "
              + "gets traffic; give each a unique address (see `weft ps`)"))
      }
    }
    return found.sorted()
  }
}
