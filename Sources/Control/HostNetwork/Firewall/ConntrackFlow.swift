// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Inet

/// A UDP flow in the kernel's conntrack table.
///
/// NAT rules see only a flow's first packet, and the entry lasts while the client keeps sending, so
/// rule changes apply only once it is deleted. Constants are from
/// linux/netfilter/nfnetlink_conntrack.h.
struct ConntrackFlow {
  let client: SocketAddress
  /// The original destination.
  let asked: SocketAddress
  /// The destination after DNAT.
  let target: SocketAddress
  /// The source after SNAT.
  let seen: SocketAddress
  /// The original tuple, zone and ID, which distinguish this entry from any later one.
  private let identity: [NetlinkAttribute]

  private static let call: String = "ctnetlink"

  /// Maps an IPv6 address to an IPv4 placeholder.
  typealias IPv6Mapping = (IPv6Address) -> IPv4Address

  private init?(_ reply: NetlinkReply, _ shorten: IPv6Mapping?) throws(HostNetworkError) {
    let attributes = try reply.attributes(after: NetfilterHeader.self, call: Self.call)
    guard let original = try Self.ends(attributes[type: 1], shorten),
      let answer = try Self.ends(attributes[type: 2], shorten)
    else { return nil }
    (client, asked) = original
    (target, seen) = answer
    identity = attributes.filter { [1, 12, 18].contains($0.type) }
  }

  /// Returns a tuple's source and destination, or nil if it is not UDP.
  private static func ends(
    _ tuple: NetlinkAttribute?, _ shorten: IPv6Mapping?
  ) throws(HostNetworkError) -> (SocketAddress, SocketAddress)? {
    func address(_ type: Int, in all: [NetlinkAttribute]) -> IPv4Address? {
      guard let shorten else { return all[type: type]?.address }
      return all[type: type + 2].flatMap { IPv6Address(bytes: $0.payload) }.map(shorten)
    }
    guard let parts = try tuple?.nested(call: call),
      let addresses = try parts[type: 1]?.nested(call: call),
      let ports = try parts[type: 2]?.nested(call: call),
      ports[type: 1]?.uint8 == UInt8(IPPROTO_UDP),
      let source = address(1, in: addresses), let destination = address(2, in: addresses),
      let sourcePort = ports[type: 2]?.bigEndian, let port = ports[type: 3]?.bigEndian
    else { return nil }
    return (
      SocketAddress(source, port: UInt16(clamping: sourcePort)),
      SocketAddress(destination, port: UInt16(clamping: port))
    )
  }

  /// Deletes stale entries, so that their next packets traverse the NAT rules again.
  ///
  /// Operates on IPv6 flows if `shorten` is given.
  static func delete(
    shortening shorten: IPv6Mapping? = nil, where isStale: (ConntrackFlow) -> Bool
  ) throws(HostNetworkError) {
    let header = NetfilterHeader(isIPv6: shorten != nil)
    var netlink = try NetlinkSocket(family: .netfilter)
    var listing = NetlinkRequestBuilder(type: 0x101, header: header)
    // Have the kernel dump only UDP entries (CTA_FILTER).
    listing.nest(1) { $0.nest(2) { $0.append(1, UInt8(IPPROTO_UDP)) } }
    listing.nest(25) { $0.append(1, UInt32(1 << 3)) }
    let stale = try netlink.dump(listing, call: call) { (reply) throws(HostNetworkError) in
      try ConntrackFlow(reply, shorten).flatMap { isStale($0) ? $0 : nil }
    }
    for flow in stale {
      var deletion = NetlinkRequestBuilder(type: 0x102, header: header)
      for part in flow.identity {
        deletion.append(part.type == 1 ? 0x8001 : part.type, bytes: Array(part.payload))
      }
      do {
        try netlink.request(deletion, call: call, subject: "the flow from \(flow.client)")
      } catch {
        // The entry may have expired since the dump.
        guard case .system(let failure) = error, failure.errno == ENOENT else { throw error }
      }
    }
  }
}

/// Identifies the UDP flows whose NAT no longer matches the current rules.
struct StaleNATFlowMatcher {
  /// The parts of the firewall rules that affect UDP NAT.
  struct Translations: Equatable {
    /// Keyed by original destination. 0.0.0.0 matches any host address.
    fileprivate var hostFrontends: [SocketAddress: ServiceFrontend] = [:]
    fileprivate let exposures: [FirewallRules.ExposedAddress]
    fileprivate let prefix: ContainerIPv6Prefix?

    init(_ rules: FirewallRules) {
      (exposures, prefix) = (rules.exposures, rules.prefix)
      // As in the rules, host-local ports override cluster-wide ones.
      let published: [ServiceFrontend] = rules.publications.reversed().flatMap(\.udpFrontends)
      for one in rules.hostFrontends + rules.redirected + published where one.key.transport == .udp
      {
        hostFrontends[SocketAddress(one.key.address ?? IPv4Address(bits: 0), port: one.key.port)] =
          one
      }
    }
  }

  /// The rules that existing flows were created under, or nil if unknown.
  let before: Translations?
  let now: Translations
  /// The addresses of the host.
  let local: Set<IPv4Address>

  /// The placeholder for all of the host's non-overlay IPv6 addresses.
  static let localIPv6Placeholder = IPv4Address(bits: 0xC000_0201)

  /// Returns a mapping that lets IPv6 flows be checked as IPv4. Unknown addresses share one
  /// placeholder.
  static func shortening(
    for rules: [Translations], own: Set<IPv6Address>
  ) -> ConntrackFlow.IPv6Mapping {
    let named = rules.flatMap(\.hostFrontends.values).flatMap { $0.ipv6 ?? [:] }.map { ($1, $0) }
    let known: [IPv6Address: IPv4Address] = Dictionary(named) { $1 }
    let prefix: ContainerIPv6Prefix? = rules.compactMap(\.prefix).last
    return { address in
      prefix?.embedded(in: address) ?? known[address]
        ?? (own.contains(address) ? localIPv6Placeholder : .defaultRouteProbe)
    }
  }

  func contains(_ flow: ConntrackFlow) -> Bool {
    let (old, new) = (before.flatMap { entrance(of: flow, $0) }, entrance(of: flow, now))
    let isTranslated = flow.target != flow.asked
    if let new {
      guard new.leads(to: flow.target) else { return isTranslated || !new.targets.isEmpty }
      if let old, (old.localTargets == nil) != (new.localTargets == nil) { return true }
    } else if isTranslated, old?.leads(to: flow.target) == true {
      return true
    }
    let isMasqueraded = flow.seen.address != flow.client.address
    if isMasqueraded, !local.contains(flow.seen.address),
      before?.exposures.contains(where: { $0.prefix.address == flow.seen.address }) == true
    {
      return true
    }
    return !isTranslated && masquerades(flow).map { $0 != isMasqueraded } == true
  }

  private func entrance(of flow: ConntrackFlow, _ translations: Translations) -> ServiceFrontend? {
    if let exact = translations.hostFrontends[flow.asked] { return exact }
    guard local.contains(flow.asked.address) else { return nil }
    return translations.hostFrontends[SocketAddress(IPv4Address(bits: 0), port: flow.asked.port)]
  }

  /// Whether a flow forwarded into or out of an overlay subnet should be masqueraded. Nil for other
  /// flows, or if the subnet's setting is unchanged.
  private func masquerades(_ flow: ConntrackFlow) -> Bool? {
    let ends = [flow.client.address, flow.target.address]
    guard local.isDisjoint(with: ends), flow.target.address.isUnicast else { return nil }
    let crossed = now.exposures.filter {
      $0.prefix.contains(ends[0]) != $0.prefix.contains(ends[1])
    }
    guard let narrowest = crossed.max(by: { $0.prefix.length < $1.prefix.length }),
      before?.exposures.contains(narrowest) != true
    else { return nil }
    // If Weft did not masquerade before, any NAT on this flow belongs to other software.
    let wasOurs: Bool = before?.exposures.contains(where: \.masquerades) == true
    return narrowest.masquerades || wasOurs ? narrowest.masquerades : nil
  }
}
