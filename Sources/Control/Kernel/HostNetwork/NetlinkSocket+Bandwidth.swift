// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import CLinux
internal import Glibc

// Rate limits are qdiscs on the container-side veth, because the fast path and AF_XDP bypass those
// on the host side. Constants are from linux/pkt_sched.h, pkt_cls.h and tc_act/tc_mirred.h.
extension NetlinkSocket {
  private static var root: UInt32 { 0xffff_ffff }
  private static var ingress: UInt32 { 0xffff_fff1 }
  private static var ingressHandle: UInt32 { 0xffff_0000 }

  /// Adds rate limits to an interface that has no qdiscs yet.
  ///
  /// Only egress can be shaped, so ingress is redirected through an IFB device, which remains until
  /// the namespace is deleted or the interface is limited again.
  mutating func limit(_ link: Link, to bandwidth: Bandwidth) throws(HostNetworkError) {
    if let limit = bandwidth.egress { try addTokenBucket(limit, to: link) }
    guard let limit = bandwidth.ingress else { return }
    let detour: Link = try makeIFB(for: link)
    try addTokenBucket(limit, to: detour)
    let queue = Self.message(
      RTM_NEWQDISC, "ingress", at: link, parent: Self.ingress, handle: Self.ingressHandle)
    try request(queue, call: "RTM_NEWQDISC", subject: "the ingress qdisc of \(link.name)")
    try redirect(from: link, to: detour)
  }

  private mutating func makeIFB(for link: Link) throws(HostNetworkError) -> Link {
    let name: String = "ifb-\(link.name.suffix(11))"
    if let old = try self.link(named: name), old.kind == "ifb" { _ = try deleteLink(old.index) }
    var message = NetlinkRequestBuilder(newLink: name)
    message.append(IFLA_MTU, UInt32(link.mtu))
    message.nest(IFLA_LINKINFO) { $0.append(IFLA_INFO_KIND, text: "ifb") }
    try request(message, call: "RTM_NEWLINK", subject: "\(name), which needs the ifb module")
    let made: Link = try existingLink(named: name)
    try change(made.index, .up)
    return made
  }

  private mutating func addTokenBucket(
    _ limit: Bandwidth.Limit, to link: Link
  ) throws(HostNetworkError) {
    let rate: UInt64 = limit.rate / 8
    // A frame that is longer than the bucket would never pass.
    let burst: UInt64 = min(
      max(limit.burst.map { $0 / 8 } ?? rate / 10, UInt64(link.mtu) * 2), 1 << 30)
    // Queue 50 ms of traffic, and at least one GSO packet including its segments' headers.
    let queued: UInt64 = min(max(rate / 20, 80_000), 1 << 30)
    var message = Self.message(RTM_NEWQDISC, "tbf", at: link, parent: Self.root, handle: 1 << 16)
    message.nest(TCA_OPTIONS) { options in
      // `tc_tbf_qopt`: a rate on Ethernet, no peak rate, and the length of the queue.
      let words: [UInt32] = [0, UInt32(clamping: rate), 0, 0, 0, UInt32(queued), 0, 0]
      options.append(1, bytes: [0, 1, 0, 0] + words.flatMap(nativeBytes))
      if rate > UInt32.max { options.append(4, bytes: nativeBytes(rate)) }
      options.append(6, UInt32(burst))
    }
    try request(message, call: "RTM_NEWQDISC", subject: "the tbf qdisc of \(link.name)")
  }

  private mutating func redirect(from link: Link, to detour: Link) throws(HostNetworkError) {
    // Priority 1, for all protocols.
    let info: UInt32 = 1 << 16 | UInt32(UInt16(3).bigEndian)
    var message = Self.message(
      RTM_NEWTFILTER, "u32", at: link, parent: Self.ingressHandle, handle: 0, info: info)
    // `tc_mirred`: steal the frame and redirect it to the IFB device's egress.
    let mirred: [UInt32] = [0, 0, 4, 0, 0, 1, UInt32(bitPattern: detour.index.rawValue)]
    message.nest(TCA_OPTIONS) { options in
      // `tc_u32_sel`: terminal, with one match-all key.
      options.append(5, bytes: [1, 0, 1] + [UInt8](repeating: 0, count: 29))
      options.nest(7) { actions in
        actions.nest(1) { action in
          action.append(1, name: "mirred")
          action.nest(2) { $0.append(2, bytes: mirred.flatMap(nativeBytes)) }
        }
      }
    }
    try request(message, call: "RTM_NEWTFILTER", subject: "the u32 filter of \(link.name)")
  }

  private static func message(
    _ type: Int, _ kind: String, at link: Link, parent: UInt32, handle: UInt32, info: UInt32 = 0
  ) -> NetlinkRequestBuilder {
    var header = tcmsg()
    (header.tcm_ifindex, header.tcm_parent) = (link.index.rawValue, parent)
    (header.tcm_handle, header.tcm_info) = (handle, info)
    var message = NetlinkRequestBuilder(
      type: type, flags: NLM_F_CREATE | NLM_F_EXCL, header: header)
    message.append(TCA_KIND, name: kind)
    return message
  }
}
