// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding
internal import Glibc
internal import Inet

extension KernelHost {
  package func routeReplies(
    through interfaces: [ContainerInterface], isOn: Bool
  ) throws(HostNetworkError) -> ReplyRoutes? {
    guard let first: ContainerInterface = interfaces.first else { return nil }
    let indices: [InterfaceIndex] = interfaces.compactMap(\.peer?.index)
    return try first.ownNamespace().run { () throws(HostNetworkError) -> ReplyRoutes? in
      var netlink = try NetlinkSocket()
      let rules: ContainerRoutingRules = try netlink.containerRules()
      if isOn, !rules.hasOwnMarks { return try netlink.routeReplies(through: indices, rules) }
      try netlink.stopRoutingReplies(rules)
      return nil
    }
  }
}

/// The addresses that reply routes use in one address family.
private struct ReplyFamily {
  static let both: [ReplyFamily] = [
    ReplyFamily(
      probe: UnderlayAddress(IPv4Address.defaultRouteProbe),
      nextHop: UnderlayAddress(IPv4Address(bits: 0xa9fe_003b))),
    ReplyFamily(
      probe: UnderlayAddress(IPv6Address.defaultRouteProbe),
      nextHop: UnderlayAddress(IPv6Address(high: 0xfe80 << 48, low: 0x3b))),
  ]

  /// A documentation address (RFC 5737, RFC 9637), used to look up the default route.
  let probe: UnderlayAddress
  /// A link-local address that no machine has. The port sends replies to the forwarding host, and
  /// drops any other frame for this neighbour.
  let nextHop: UnderlayAddress

  /// Also serves as a `fib_rule_hdr`, in which the type means `FR_ACT_TO_TBL`.
  var header: rtmsg {
    var header = rtmsg()
    (header.rtm_family, header.rtm_type) = (probe.familyNumber, UInt8(RTN_UNICAST))
    return header
  }
}

extension NetlinkSocket {
  /// Attributes of linux/fib_rules.h.
  private enum RuleAttribute {
    static let (inputName, priority, mark, table): (Int, Int, Int, Int) = (3, 6, 10, 15)
    static let (origin, transport, sourcePorts): (Int, Int, Int) = (21, 22, 23)
  }

  /// After the main table's.
  private static let fallbackPriority: UInt32 = 32_859
  private static let replySourceCountMax: Int = 64

  /// Adds whatever is missing. Returns nil if no interface can carry replies.
  fileprivate mutating func routeReplies(
    through interfaces: [InterfaceIndex], _ rules: ContainerRoutingRules
  ) throws(HostNetworkError) -> ReplyRoutes? {
    let addresses: [(interface: InterfaceIndex, prefix: UnderlayPrefix)] = try underlayAddresses()
    let links: [Link] = try links().filter { $0.isUp && interfaces.contains($0.index) }
    var routes = ReplyRoutes(interfaces: links.map(\.index))
    var inheritance: MarkInheritance? = rules.requestRules.first.map { .init(origin: $0.origin) }
    // The container has turned the setting off again.
    if inheritance != nil, try !MarkInheritance.isOn() {
      for family in ReplyFamily.both { try removeFallbackRule(family) }
      return nil
    }
    for family in ReplyFamily.both {
      let served: [Link] = links.filter { link in
        addresses.contains { $0 == link.index && $1.address.isIPv6 == family.probe.isIPv6 }
      }
      guard let first: Link = served.first else { continue }
      for link in served {
        try addReplyRules(for: link, family, among: rules, &inheritance)
        try addReplyRoute(through: link, family)
        // No rule fits before one of the container's with the priority 0.
        let found = try route(to: family.probe, mark: ReplyRoutes.mark(of: link.index))
        if found?.interface != link.index { routes.interfaces.removeAll { $0 == link.index } }
      }
      var source: UnderlayAddress? = try route(to: family.probe)?.source
      if source == nil {
        try addFallbackRule(to: first.index, family)
        routes.fallbackNextHops.append(family.nextHop)
        source = try route(to: family.probe, mark: ReplyRoutes.mark(of: first.index))?.source
      } else {
        try removeFallbackRule(family)
      }
      if let source { routes.defaultSources.append(source) }
    }
    if !routes.interfaces.isEmpty { try remove(rules.misplaced) }
    routes.addresses = addresses.map(\.prefix).filter { !$0.address.isLoopback }
      .prefix(Self.replySourceCountMax).sorted { $0.length > $1.length }
    return routes.interfaces.isEmpty ? nil : routes
  }

  fileprivate mutating func containerRules() throws(HostNetworkError) -> ContainerRoutingRules {
    let call: String = "RTM_GETRULE"
    let request = NetlinkRequestBuilder(type: RTM_GETRULE, header: rtmsg())
    let rules: [ContainerRoutingRules.Rule] = try dump(request, call: call) {
      (reply) throws(HostNetworkError) -> ContainerRoutingRules.Rule? in
      let all: [NetlinkAttribute] = try reply.attributes(after: rtmsg.self, call: call)
      let origin: UInt32 = all[type: RuleAttribute.origin]?.payload.number(at: 0, size: 1) ?? 0
      return ContainerRoutingRules.Rule(
        priority: all[type: RuleAttribute.priority]?.payload.number(at: 0, size: 4) ?? 0,
        mark: all[type: RuleAttribute.mark]?.payload.number(at: 0, size: 4),
        hasInputInterface: all[type: RuleAttribute.inputName] != nil,
        origin: UInt8(truncatingIfNeeded: origin))
    }
    return ContainerRoutingRules(all: rules)
  }

  /// Restores the sysctls, once: sockets that inherit the container's own marks would send their
  /// replies astray. The rules for replies stay, because running connections still need them.
  fileprivate mutating func stopRoutingReplies(
    _ rules: ContainerRoutingRules
  ) throws(HostNetworkError) {
    for family in ReplyFamily.both { try removeFallbackRule(family) }
    guard let origin: UInt8 = rules.requestRules.first?.origin else { return }
    try MarkInheritance(origin: origin).restore()
    try remove(rules.requestRules)
  }

  /// Also turns the sysctls on if `inheritance` is nil.
  private mutating func addReplyRules(
    for link: Link, _ family: ReplyFamily, among rules: ContainerRoutingRules,
    _ inheritance: inout MarkInheritance?
  ) throws(HostNetworkError) {
    let mark: UInt32 = ReplyRoutes.mark(of: link.index)
    if !rules.requestRules.contains(where: { $0.mark == mark }) {
      try Sysctl("net/ipv4/conf/\(link.name)/src_valid_mark").set("1")
    }
    let settings: MarkInheritance
    if let known = inheritance { settings = known } else { settings = try .current() }
    // Requests have the mark too, and the container may forward them to a nested one.
    try addRule(family, priority: rules.requestPriority, table: UInt32(RT_TABLE_MAIN.rawValue)) {
      $0.append(RuleAttribute.mark, mark)
      $0.append(RuleAttribute.inputName, name: link.name)
      $0.append(RuleAttribute.origin, settings.origin)
    }
    if inheritance == nil { try settings.turnOn() }
    inheritance = settings
    try addRule(family, priority: rules.replyPriority, table: mark) {
      $0.append(RuleAttribute.mark, mark)
    }
  }

  private mutating func remove(_ rules: [ContainerRoutingRules.Rule]) throws(HostNetworkError) {
    for rule in rules {
      guard let mark: UInt32 = rule.mark else { continue }
      let table: UInt32 = rule.hasInputInterface ? UInt32(RT_TABLE_MAIN.rawValue) : mark
      for family in ReplyFamily.both {
        var message = NetlinkRequestBuilder(type: RTM_DELRULE, header: family.header)
        message.append(RuleAttribute.priority, rule.priority)
        message.append(RuleAttribute.mark, mark)
        message.append(RuleAttribute.table, table)
        try request(
          message, call: "RTM_DELRULE", subject: "rule \(rule.priority)",
          tolerating: [ENOENT, EAFNOSUPPORT, EOPNOTSUPP])
      }
    }
  }

  private mutating func addReplyRoute(
    through link: Link, _ family: ReplyFamily
  ) throws(HostNetworkError) {
    let mark: UInt32 = ReplyRoutes.mark(of: link.index)
    try setPermanentNeighbour(family.nextHop, at: FilterTables.frontendMAC, on: link.index)

    var header: rtmsg = family.header
    (header.rtm_protocol, header.rtm_flags) = (UInt8(RTPROT_STATIC), UInt32(RTNH_F_ONLINK))
    var route = NetlinkRequestBuilder(
      type: RTM_NEWROUTE, flags: NLM_F_CREATE | NLM_F_EXCL, header: header)
    route.append(Int(RTA_TABLE.rawValue), mark)
    route.append(Int(RTA_OIF.rawValue), link.index)
    route.append(Int(RTA_GATEWAY.rawValue), bytes: family.nextHop.bytes)
    try request(route, call: "RTM_NEWROUTE", subject: "table \(mark)", tolerating: [EEXIST])
  }

  /// A UDP socket needs a route before nftables can mark its reply. The port range keeps the rule
  /// from matching `ip route get`, which asks for UDP from port 0.
  private mutating func addFallbackRule(
    to interface: InterfaceIndex, _ family: ReplyFamily
  ) throws(HostNetworkError) {
    try addRule(family, priority: Self.fallbackPriority, table: ReplyRoutes.mark(of: interface)) {
      $0.append(RuleAttribute.transport, UInt8(IPPROTO_UDP))
      $0.append(
        RuleAttribute.sourcePorts, bytes: nativeBytes(UInt16(1)) + nativeBytes(UInt16.max - 1))
    }
  }

  fileprivate mutating func removeFallbackRule(_ family: ReplyFamily) throws(HostNetworkError) {
    var message = NetlinkRequestBuilder(type: RTM_DELRULE, header: family.header)
    message.append(RuleAttribute.priority, Self.fallbackPriority)
    message.append(RuleAttribute.transport, UInt8(IPPROTO_UDP))
    try request(
      message, call: "RTM_DELRULE", subject: "rule \(Self.fallbackPriority)",
      tolerating: [ENOENT, EAFNOSUPPORT, EOPNOTSUPP])
  }

  private mutating func addRule(
    _ family: ReplyFamily, priority: UInt32, table: UInt32,
    matching selectors: (inout NetlinkRequestBuilder) -> Void
  ) throws(HostNetworkError) {
    var message = NetlinkRequestBuilder(
      type: RTM_NEWRULE, flags: NLM_F_CREATE | NLM_F_EXCL, header: family.header)
    message.append(RuleAttribute.priority, priority)
    message.append(RuleAttribute.table, table)
    selectors(&message)
    try request(message, call: "RTM_NEWRULE", subject: "rule \(priority)", tolerating: [EEXIST])
  }

  private mutating func route(
    to address: UnderlayAddress, mark: UInt32 = 0
  ) throws(HostNetworkError) -> (interface: InterfaceIndex?, source: UnderlayAddress?)? {
    let call: String = "RTM_GETROUTE"
    var header = rtmsg()
    (header.rtm_family, header.rtm_dst_len) = (address.familyNumber, address.isIPv6 ? 128 : 32)
    var message = NetlinkRequestBuilder(type: RTM_GETROUTE, header: header)
    message.append(Int(RTA_DST.rawValue), bytes: address.bytes)
    message.append(Int(RTA_MARK.rawValue), mark)
    return try lookUp(message, call: call, subject: "\(address)", tolerating: Self.refusals) {
      (reply) throws(HostNetworkError) in
      let all: [NetlinkAttribute] = try reply.attributes(after: rtmsg.self, call: call)
      return (all[RTA_OIF]?.interfaceIndex, all[RTA_PREFSRC]?.underlayAddress)
    }
  }
}
