// SPDX-License-Identifier: Apache-2.0

package import Inet

/// A payload on the membership gossip channels.
package enum RosterMessage: Sendable {
  /// New records or a whole roster.
  case records(RecordBundle)
  /// Asks every host for a `summary`.
  case poll
  /// The sender's roster hash. Unauthenticated: used only for display and to repair a stale roster.
  case summary(digest: [UInt8], requiresKeys: Bool)
  /// Like `records`, but includes limited hosts. Travels on a channel of its own.
  case withGrants(RecordBundle, [Grant])
  /// An ephemeral host is about to leave for good.
  case farewell(PeerName, signature: [UInt8])
  /// Precedes a `summary` since 0.7.0.
  case acceptsEphemeralHosts
  /// For a limited host: records, and the ephemeral members whose addresses are not in doubt.
  case vouching(RecordBundle, [PeerName])
  /// Asks a permanent member whether these ephemeral hosts may stay.
  case inquiry([HostIdentity])
  /// The answer. A barred host is not listed, and its ticket has ended.
  case ruling(cleared: [HostIdentity], barred: [HostIdentity])

  package init(bytes: [UInt8]) throws(MembershipError) {
    var reader = ByteReader(bytes)
    switch try reader.number(width: 1) {
    case 1: self = .records(try RecordBundle(&reader))
    case 2: self = .poll
    case 3: self = .summary(digest: try reader.bytes(32), requiresKeys: try reader.flag())
    case 4: self = .withGrants(try RecordBundle(&reader), try reader.list(Grant.init))
    case 5: self = .farewell(try reader.name(), signature: try reader.bytes(64))
    case 6: self = .acceptsEphemeralHosts
    case 7:
      self = .vouching(
        try RecordBundle(&reader),
        try reader.list { reader throws(MembershipError) in try reader.name() })
    case 8: self = .inquiry(try reader.ephemeralHosts())
    case 9: self = try .ruling(cleared: reader.ephemeralHosts(), barred: reader.ephemeralHosts())
    default: throw .malformed
    }
    try reader.finish()
  }

  package var bytes: [UInt8] {
    switch self {
    case .records(let bundle): [1] + bundle.bytes
    case .withGrants(let bundle, let grants):
      [UInt8](fields: [[4], bundle.bytes, .init(list: grants.map(\.bytes))])
    case .poll: [2]
    case .farewell(let name, let signature): [UInt8](fields: [[5], name.octets, signature])
    case .acceptsEphemeralHosts: [6]
    case .vouching(let bundle, let names):
      [UInt8](fields: [[7], bundle.bytes, .init(list: names.map(\.octets))])
    case .inquiry(let hosts): [8] + [UInt8](list: hosts.map(\.bytes))
    case .ruling(let cleared, let barred):
      [UInt8](fields: [[9], .init(list: cleared.map(\.bytes)), .init(list: barred.map(\.bytes))])
    case .summary(let digest, let requiresKeys):
      [UInt8](fields: [[3], digest, [requiresKeys ? 1 : 0]])
    }
  }
}

extension ByteReader {
  fileprivate mutating func ephemeralHosts() throws(MembershipError) -> [HostIdentity] {
    try list { reader throws(MembershipError) in try HostIdentity(&reader, kind: .ephemeral) }
  }
}
