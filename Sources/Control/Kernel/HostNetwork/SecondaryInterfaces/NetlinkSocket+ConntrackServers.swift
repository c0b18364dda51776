// SPDX-License-Identifier: Apache-2.0

internal import Inet

extension NetlinkSocket {
  /// Returns the original destinations in the namespace's conntrack table, each with whether any of
  /// its connections is still open. Numbers are from linux/netfilter/nfnetlink_conntrack.h.
  mutating func conntrackServers() throws(HostNetworkError) -> [UnderlayAddress: Bool] {
    let call: String = "ctnetlink"
    // TCP_CONNTRACK_TIME_WAIT and TCP_CONNTRACK_CLOSE.
    let closedStates: [UInt8?] = [7, 8]
    // NFNL_SUBSYS_CTNETLINK and IPCTNL_MSG_CT_GET, for both families.
    let request = NetlinkRequestBuilder(type: 0x101, header: NetfilterHeader(family: 0))
    let entries: [(UnderlayAddress, Bool)] = try dump(request, call: call) {
      (reply) throws(HostNetworkError) in
      let attributes = try reply.attributes(after: NetfilterHeader.self, call: call)
      // CTA_TUPLE_ORIG holds CTA_TUPLE_IP, which holds CTA_IP_V4_DST or CTA_IP_V6_DST.
      let addresses = try attributes[type: 1]?.nested(call: call)[type: 1]?.nested(call: call)
      // CTA_PROTOINFO holds CTA_PROTOINFO_TCP, which holds CTA_PROTOINFO_TCP_STATE.
      let tcp = try attributes[type: 4]?.nested(call: call)[type: 1]?.nested(call: call)
      guard let destination = addresses?[type: 2] ?? addresses?[type: 4],
        let server = UnderlayAddress(bytes: destination.payload)
      else { return nil }
      return (server, !closedStates.contains(tcp?[type: 1]?.uint8))
    }
    return Dictionary(entries) { $0 || $1 }
  }
}
