// SPDX-License-Identifier: Apache-2.0

internal import IPAM
internal import Mesh

/// A message on the gossip channel `weft-subnets`: a ring's ID, a line feed, and a payload as on
/// `IPallocation`.
struct SubnetRingGossip: Equatable {
  static let channel = GossipChannel("weft-subnets")

  let ring: SubnetRingID
  let payload: [UInt8]

  var bytes: [UInt8] { Array("\(ring)\n".utf8) + payload }
}

extension SubnetRingGossip {
  init?(bytes: [UInt8]) {
    guard let end = bytes.prefix(64).firstIndex(of: UInt8(ascii: "\n")),
      let ring = SubnetRingID(String(decoding: bytes[..<end], as: UTF8.self))
    else { return nil }
    self.init(ring: ring, payload: Array(bytes[(end + 1)...]))
  }
}

extension SubnetRingID {
  /// The ring's bucket in a `GossipDigest`.
  var bucket: UInt8 {
    var hash = GossipHash()
    hash.add(bytes: description.utf8)
    return hash.bucket
  }
}
