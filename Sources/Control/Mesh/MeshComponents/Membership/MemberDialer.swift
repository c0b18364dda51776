// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Membership
internal import Mesh
internal import Presence

/// Dials unreachable members at their last known addresses, so that a cluster reconnects without
/// configured peers and without any particular host.
struct MemberDialer {
  /// Discovery finds the other members.
  private static let targetCountMax: Int = 32
  /// The addresses kept for each member, such as those on a LAN and on the internet.
  private static let addressCountMax: Int = 3

  /// Whether sessions or members have changed since the members' addresses were last recorded.
  var needsAddresses: Bool = false
  /// How long this host has waited for any member to admit or refuse it. A member that is reachable
  /// only through hosts without keys does neither, and must be dialled.
  var unansweredSeconds: Int = 0
  private var targets: [ConfiguredDialTarget] = []
  /// The index of the first member to dial. Rotates, so that all of a large cluster get a turn.
  private var offset: Int = 0

  /// Returns the changes to the mesh's targets. `isRepeating` also resets their backoff.
  mutating func inputs(
    for contacts: [Contact], in presence: PresenceTable, isRepeating: Bool
  ) -> [MeshInput] {
    let needed: [Contact] = contacts.filter {
      presence.state(of: $0.name) != .connected || unansweredSeconds > 3
    }
    var addresses: [PeerName: [Contact]] = Dictionary(grouping: needed, by: \.name)
    let all: [ConfiguredDialTarget] = needed.compactMap { contact in
      let known = addresses.removeValue(forKey: contact.name)?.compactMap(\.socketAddress) ?? []
      // The suffix keeps the target apart from a configured target with the same address.
      return known.first.map {
        ConfiguredDialTarget(text: "\($0) (member)", addresses: known, hasPort: true)
      }
    }
    if isRepeating { offset += Self.targetCountMax }
    let wanted: [ConfiguredDialTarget] = all.indices.prefix(Self.targetCountMax).map {
      all[($0 + offset) % all.count]
    }
    let dropped: [ConfiguredDialTarget] = targets.filter { !wanted.contains($0) }
    let added: [ConfiguredDialTarget] = wanted.filter { isRepeating || !targets.contains($0) }
    targets = wanted
    return (dropped.isEmpty ? [] : [.forget(dropped)])
      + (added.isEmpty ? [] : [.connect(added, isReplacing: false)])
  }

  /// Returns the contacts with the current address of each neighbour that is a member in front.
  static func contacts(of enrolment: Enrolment, in mesh: MeshReport) -> [Contact] {
    var contacts: [Contact] = enrolment.contacts
    for connection in mesh.peers.first?.connections ?? [] {
      guard let host = enrolment.roster.members(named: connection.peer).first,
        var address = UnderlaySocketAddress(connection.address)
      else { continue }
      let known: [Contact] = contacts.filter { $0.name == host.name && $0.socketAddress != nil }
      if !connection.isOutbound {
        let former: [UnderlaySocketAddress] = known.compactMap(\.socketAddress)
        address.port =
          (former.first { $0.address == address.address } ?? former.first)?.port ?? mesh.port
      }
      let contact = Contact(host, address: "\(address)")
      if known.first == contact { continue }
      let index: Int = contacts.firstIndex(where: known.contains) ?? contacts.count
      contacts.removeAll(where: known.contains)
      let kept: [Contact] = [contact] + known.filter { $0.address != contact.address }
      contacts.insert(contentsOf: kept.prefix(addressCountMax), at: index)
    }
    return contacts
  }
}
