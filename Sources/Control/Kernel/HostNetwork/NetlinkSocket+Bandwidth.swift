// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import CLinux
internal import Glibc

// Rate limits are qdiscs on the container-side veth, because AF_XDP bypasses those on the host
// side. Constants are from linux/pkt_sched.h, pkt_cls.h and tc_act/tc_mirred.h.
extension NetlinkSocket {
  /// What asked for a limit. The raw value is the handle of its tbf qdiscs.
  enum LimitOwner: UInt32 {
    case request = 0x0001_0000
    case label = 0x7765_0000
  }

  private static var root: UInt32 { 0xffff_ffff }
  private static var ingress: UInt32 { 0xffff_fff1 }
  private static var ingressHandle: UInt32 { 0xffff_0000 }

  /// Adds, changes or removes an owner's rate limits. Throws if another qdisc is in their place.
  ///
  /// Only egress can be shaped, so ingress is redirected through an IFB device, which remains until
  /// the namespace is deleted or the interface is limited again.
  mutating func limit(
    _ link: Link, to bandwidth: Bandwidth?, for owner: LimitOwner
  ) throws(HostNetworkError) {
    if let limit = bandwidth?.egress {
      try setTokenBucket(limit, of: link, for: owner)
    } else {
      try removeQdisc("tbf", of: link, parent: Self.root, handle: owner.rawValue)
    }
    if let limit = bandwidth?.ingress {
      try limitIngress(of: link, to: limit, for: owner)
    } else if let detour: Link = try self.link(named: Self.ifbName(for: link)),
      try removeQdisc("tbf", of: detour, parent: Self.root, handle: owner.rawValue)
    {
      try removeQdisc("ingress", of: link, parent: Self.ingress, handle: Self.ingressHandle)
      try deleteLink(detour.index)
    }
  }

  private mutating func limitIngress(
    of link: Link, to limit: Bandwidth.Limit, for owner: LimitOwner
  ) throws(HostNetworkError) {
    let old: Link? = try self.link(named: Self.ifbName(for: link))
    let queue = Self.message(
      RTM_NEWQDISC, "ingress", at: link, parent: Self.ingress, handle: Self.ingressHandle)
    let isNew: Bool = try request(
      queue, call: "RTM_NEWQDISC", subject: "the ingress qdisc of \(link.name)",
      tolerating: old == nil ? [] : [EEXIST])
    if let old, !isNew { return try setTokenBucket(limit, of: old, for: owner) }
    do throws(HostNetworkError) {
      let detour: Link = try makeIFB(for: link)
      try setTokenBucket(limit, of: detour, for: owner)
      try redirect(from: link, to: detour)
    } catch {
      _ = try? removeQdisc("ingress", of: link, parent: Self.ingress, handle: Self.ingressHandle)
      throw error
    }
  }

  /// Returns false if the interface has no qdisc of this kind and handle.
  @discardableResult
  private mutating func removeQdisc(
    _ kind: String, of link: Link, parent: UInt32, handle: UInt32
  ) throws(HostNetworkError) -> Bool {
    try request(
      Self.message(RTM_DELQDISC, kind, at: link, parent: parent, handle: handle, flags: 0),
      call: "RTM_DELQDISC", subject: "the \(kind) qdisc of \(link.name)",
      tolerating: [ENOENT, EINVAL])
  }

  private static func ifbName(for link: Link) -> String { "ifb-\(link.name.suffix(11))" }

  private mutating func makeIFB(for link: Link) throws(HostNetworkError) -> Link {
    let name: String = Self.ifbName(for: link)
    if let old = try self.link(named: name), old.kind == "ifb" { _ = try deleteLink(old.index) }
    var message = NetlinkRequestBuilder(newLink: name)
    message.append(IFLA_MTU, UInt32(link.mtu))
    message.nest(IFLA_LINKINFO) { $0.append(IFLA_INFO_KIND, text: "ifb") }
    try request(message, call: "RTM_NEWLINK", subject: "\(name), which needs the ifb module")
    let made: Link = try existingLink(named: name)
    try change(made.index, .up)
    return made
  }

  private mutating func setTokenBucket(
    _ limit: Bandwidth.Limit, of link: Link, for owner: LimitOwner
  ) throws(HostNetworkError) {
    let rate: UInt64 = limit.rate / 8
    // A frame that is longer than the bucket would never pass.
    let burst: UInt64 = min(
      max(limit.burst.map { $0 / 8 } ?? rate / 10, UInt64(link.mtu) * 2), 1 << 30)
    // Queue 50 ms of traffic, and at least one GSO packet including its segments' headers.
    let queued: UInt64 = min(max(rate / 20, 80_000), 1 << 30)
    // These flags change a qdisc with the same handle in place, and replace no other.
    var message = Self.message(
      RTM_NEWQDISC, "tbf", at: link, parent: Self.root, handle: owner.rawValue, flags: NLM_F_CREATE)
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
    _ type: Int, _ kind: String, at link: Link, parent: UInt32, handle: UInt32, info: UInt32 = 0,
    flags: Int32 = NLM_F_CREATE | NLM_F_EXCL
  ) -> NetlinkRequestBuilder {
    var header = tcmsg()
    (header.tcm_ifindex, header.tcm_parent) = (link.index.rawValue, parent)
    (header.tcm_handle, header.tcm_info) = (handle, info)
    var message = NetlinkRequestBuilder(type: type, flags: flags, header: header)
    message.append(TCA_KIND, name: kind)
    return message
  }
}
