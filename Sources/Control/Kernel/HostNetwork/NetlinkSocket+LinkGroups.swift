// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc

extension NetlinkSocket {
  /// Deletes interfaces and their veth peers in one request. The kernel waits for an RCU grace
  /// period in each request, which takes some 25 ms.
  mutating func deleteLinks(_ indices: [InterfaceIndex]) throws(HostNetworkError) {
    guard let first: InterfaceIndex = indices.first else { return }
    // The kernel deletes a whole group, so this one must have no other member.
    let taken: Set<UInt32> = try linkGroups()
    var group: UInt32 = 1 << 30 | UInt32(truncatingIfNeeded: first.rawValue)
    while taken.contains(group) { group &+= 1 }
    for index in indices {
      var message = NetlinkRequestBuilder(type: RTM_SETLINK, header: linkHeader(index))
      message.append(IFLA_GROUP, group)
      try request(message, call: "RTM_SETLINK", subject: "interface \(index)", tolerating: [ENODEV])
    }
    var message = NetlinkRequestBuilder(type: RTM_DELLINK, header: ifinfomsg())
    message.append(IFLA_GROUP, group)
    try request(message, call: "RTM_DELLINK", subject: "group \(group)", tolerating: [ENODEV])
  }

  private mutating func linkGroups() throws(HostNetworkError) -> Set<UInt32> {
    let call: String = "RTM_GETLINK"
    let message = NetlinkRequestBuilder(type: RTM_GETLINK, header: ifinfomsg())
    let groups: [UInt32] = try dump(message, call: call) {
      (reply) throws(HostNetworkError) -> UInt32? in
      try reply.attributes(after: ifinfomsg.self, call: call).first { $0.type == IFLA_GROUP }?
        .uint32
    }
    return Set(groups)
  }
}
