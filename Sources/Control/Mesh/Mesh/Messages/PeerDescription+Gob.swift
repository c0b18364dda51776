// SPDX-License-Identifier: Apache-2.0

import Gob
import Inet

/// A peer is encoded as two gob values: a summary and a list of connections.
extension PeerDescription {
  static let summaryType = GobType.structure(
    name: "peerSummary",
    fields: [
      GobField("NameByte", .bytes), GobField("NickName", .string), GobField("UID", .uint),
      GobField("Version", .uint), GobField("ShortID", .uint), GobField("HasShortID", .bool),
    ])

  static let connectionsType = GobType.sequence(
    element: .structure(
      name: "connectionSummary",
      fields: [
        GobField("NameByte", .bytes), GobField("RemoteTCPAddr", .string),
        GobField("Outbound", .bool), GobField("Established", .bool),
      ]))

  /// Decodes the summary. Returns nil rather than throwing for an invalid name, as the sender may
  /// only be relaying it.
  init?(_ summary: GobStructure) throws(GobError) {
    guard let name = try PeerName(summary) else { return nil }
    self.init(
      name: name, nickname: try summary.string("NickName"),
      uid: try summary.uint("UID"), version: try summary.uint("Version"),
      shortID: try ShortID(summary), connections: [])
  }

  /// Decodes the connection list. The last of several connections to one peer wins.
  mutating func take(_ values: [GobValue], at offset: Int) throws(GobError) {
    var byName: [PeerName: Connection] = [:]
    for value in values {
      guard let connection = try Connection(value.structure(at: offset)) else { continue }
      byName[connection.peer] = connection
    }
    connections = byName.values.sorted { $0.peer < $1.peer }
  }

  var summary: GobValue {
    .structure(
      GobStructure([
        "NameByte": .bytes(name.octets), "NickName": .string(nickname), "UID": .uint(uid),
        "Version": .uint(version), "ShortID": .uint(UInt64(shortID?.number ?? 0)),
        "HasShortID": .bool(shortID != nil),
      ]))
  }

  var connectionSummaries: GobValue {
    .sequence(connections.sorted { $0.peer < $1.peer }.map(\.summary))
  }
}

extension PeerDescription.Connection {
  fileprivate init?(_ summary: GobStructure) throws(GobError) {
    guard let peer = try PeerName(summary) else { return nil }
    self.init(
      peer: peer, address: try summary.string("RemoteTCPAddr"),
      isOutbound: try summary.bool("Outbound"), isEstablished: try summary.bool("Established"))
  }

  fileprivate var summary: GobValue {
    .structure(
      GobStructure([
        "NameByte": .bytes(peer.octets), "RemoteTCPAddr": .string(address),
        "Outbound": .bool(isOutbound), "Established": .bool(isEstablished),
      ]))
  }
}

extension PeerName {
  /// Returns nil unless the name is six bytes long and non-zero.
  fileprivate init?(_ summary: GobStructure) throws(GobError) {
    let octets = try summary.bytes("NameByte")
    guard let name = PeerName(octets: octets), name != .unknown else { return nil }
    self = name
  }
}

extension ShortID {
  fileprivate init?(_ summary: GobStructure) throws(GobError) {
    let number = try summary.uint("ShortID")
    guard try summary.bool("HasShortID") else { return nil }
    guard let shortID = ShortID(number) else { return nil }
    self = shortID
  }
}
