// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import HostNetwork

extension Link {
  /// Returns a veth whose peer has this index and netnsid.
  static func hostEnd(of index: Int32, in namespace: Int32) throws -> Link {
    // An RTM_NEWLINK message for interface 1, called "v".
    let bytes: [UInt8] = [
      40, 0, 0, 0, 16, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0,
      0, 0, 6, 0, 3, 0, 118, 0, 0, 0,
    ]
    var link = try #require(try Link(NetlinkReply.parse(bytes, call: "test")[0]))
    (link.peerIndex, link.peerNamespace) = (InterfaceIndex(rawValue: index), namespace)
    return link
  }
}
