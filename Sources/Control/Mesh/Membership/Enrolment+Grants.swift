// SPDX-License-Identifier: Apache-2.0

package import Inet
import Sealing

// Limited hosts and their grants. They are stored and gossiped apart from the full members, because
// versions before 0.6.0 discard everything that comes with an unknown record.
extension Enrolment {
  private static let limitedMagic = Array("weft limited hosts 1\n".utf8)

  // MARK: Storage

  /// The roster of 0.6.0 and the grants, with a SHA-256 checksum; nil without limited hosts.
  package var limitedFile: [UInt8]? {
    let bundle: RecordBundle = roster.bundle.readable(upTo: .limited)
    guard bundle.hasLimitedHosts else { return nil }
    let content = [UInt8](fields: [Self.limitedMagic, bundle.bytes, grantBytes])
    return content + SHA256.digest(of: content)
  }

  /// Ignores a file that an older version has left behind when the host changed clusters.
  package mutating func merge(limitedFile: [UInt8]) throws(MembershipError) {
    var reader: ByteReader = try Self.reader(of: limitedFile, after: Self.limitedMagic)
    let bundle = try RecordBundle(&reader)
    let stored: [Grant] = try reader.list(Grant.init)
    try reader.finish()
    guard bundle.cluster == roster.cluster else { return }
    roster.merge(bundle.records)
    // Expired invitations lose their grants at the next merge.
    merge(stored, now: 0)
  }

  /// Returns the SHA-256 digest of some records and the grants.
  package func digest(with records: RecordBundle) -> [UInt8] {
    grants.isEmpty ? records.digest : SHA256.digest(of: records.digest + grantBytes)
  }

  package var sortedGrants: [Grant] { grants.values.sorted { $0.id < $1.id } }
  private var grantBytes: [UInt8] { [UInt8](list: sortedGrants.map(\.bytes)) }

  // MARK: Grants

  /// The nicknames of the limited members, and of the hosts that may still join at Unix time `now`.
  package func grantees(now: Int) -> [Grant.ID: String] {
    if let own: Grant.ID = host.grant { return [own: host.nickname] }
    var found: [Grant.ID: String] = [:]
    for ticket in roster.tickets {
      guard let limit = ticket.terms.limit, roster.state(of: ticket, now: now) == .open else {
        continue
      }
      found[limit.grant] = limit.nickname
    }
    for member in roster.members {
      if let id: Grant.ID = member.grant { found[id] = member.nickname }
    }
    return found
  }

  /// Keeps the latest version of each grant that has a grantee, and drops the other grants.
  package mutating func merge(_ received: [Grant], now: Int) {
    guard !received.isEmpty || !grants.isEmpty else { return }
    for grant in received where grants[grant.id].map(grant.replaces) ?? true {
      grants[grant.id] = grant
    }
    let wanted: [Grant.ID: String] = grantees(now: now)
    grants = grants.filter { wanted[$0.key] != nil }
  }

  package mutating func grant(_ networks: [Grant.Network], as id: Grant.ID, now: Int) {
    let version: Int = max(now, (grants[id]?.version ?? 0) + 1)
    merge([Grant(id: id, version: version, networks: networks)], now: now)
  }

  // MARK: Peers

  /// Returns the limited host that a peer is or claims to be; nil for any other peer.
  package func limitedHost(name: PeerName, key: PublicKey, credential: [UInt8]) -> HostIdentity? {
    func isPeer(_ host: HostIdentity) -> Bool { host.name == name && host.handshakeKey == key }
    var hosts: [HostIdentity] = roster.members(named: name).filter(isPeer)
    if hosts.isEmpty {
      hosts = (try? RecordBundle(bytes: credential))?.records.compactMap(\.subject) ?? []
    }
    return hosts.first { $0.isLimited && isPeer($0) }
  }
}
