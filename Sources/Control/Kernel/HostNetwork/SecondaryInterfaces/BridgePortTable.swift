// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Nftables

/// Enforces a container's rules at its port on a bridge of the host, such as `docker0`.
///
/// Not every kernel has conntrack for bridges. TCP and ICMP replies are therefore recognised by
/// their headers, and other replies by dynamic sets of recent requests.
///
/// Ports are matched by name. nft saves an index as a name too, but then rejects the whole saved
/// ruleset if that interface is missing, as it is at boot.
struct BridgePortTable {
  static let table = NFTTable(.bridge, "weft_secondary")
  /// The set of `IsolatedPorts`.
  static let attemptSet = NFTSet(
    "isolated_attempts", key: attemptKey, kind: .dynamic, capacity: 1024)
  private static let attemptKey: [NFTField] = [.inputInterface, .outputInterface]

  private typealias Container = HostEndFirewall.Container

  /// One direction of one bridge port.
  private struct Direction {
    let port: HostEnd
    let isInbound: Bool

    var name: String { "\(isInbound ? "to" : "from")_\(port.index.rawValue)" }
    var peer: NFTField { isInbound ? .source : .destination }
    var reversed: Direction { Direction(port: port, isInbound: !isInbound) }

    func lists(of container: Container) -> [[ContainerFirewall.Rule]] {
      isInbound ? container.ingress : container.firewall.egress
    }
  }

  private static let versions: [NFTFamily] = [.ip, .ip6]
  /// How long a request admits replies; as conntrack's longest timeout for these protocols.
  private static let requestSeconds: Int = 600
  private static let udpRequestSeconds: Int = 180
  /// How long the status reports an attempt that isolation has dropped.
  private static let attemptSeconds: Int = 600
  private static let sourceCheck: String = "check_source"

  private(set) var builder = PolicyTableBuilder()
  /// Each restricted port's chain for the packets that its container sends.
  private var senders: [[NFTValue]: String] = [:]
  /// Each restricted port's chain for the packets that its container receives.
  private var receivers: [[NFTValue]: String] = [:]
  /// The chains, by input port, for packets forwarded between bridge ports.
  private var bridgedSenders: [[NFTValue]: String] = [:]
  /// The chains, by output port, for packets forwarded between bridge ports.
  private var bridgedReceivers: [[NFTValue]: String] = [:]
  /// The name of the nftables set of bridge ports whose containers own the blocked addresses.
  private var blockedPortSets: [ContainerFirewall.AddressSet: [Set<String>: String]] = [:]
  private var blockedPortSetCount: Int = 0

  init(_ firewall: HostEndFirewall) {
    let containers: [Container] = firewall.containers.filter { !$0.hostEnds.isEmpty }
    for container in containers where !container.firewall.isEmpty {
      for port in container.hostEnds { add(port, of: container, among: containers) }
    }
    guard !receivers.isEmpty else { return }
    addBaseChain("prerouting", .prerouting, dispatch("senders", .inputInterface, senders))
    let received: [NFTRule] = dispatch("receivers", .outputInterface, receivers)
    addBaseChain(
      "forward", .forward,
      dispatch("bridged_receivers", .outputInterface, bridgedReceivers)
        + dispatch("bridged_senders", .inputInterface, bridgedSenders) + received)
    addBaseChain("output", .output, received)
    if !senders.isEmpty { addSourceCheck(for: containers, hostAddresses: firewall.hostAddresses) }
  }

  private mutating func dispatch(
    _ name: String, _ field: NFTField, _ chains: [[NFTValue]: String]
  ) -> [NFTRule] {
    chains.isEmpty ? [] : [NFTRule(builder.dispatch(name, on: [field], to: chains))]
  }

  /// The priority precedes `br_netfilter`, which applies NAT.
  private mutating func addBaseChain(_ name: String, _ hook: NFTHook, _ rules: [NFTRule]) {
    guard !rules.isEmpty else { return }
    // The handshake decides for a TCP connection, so that bulk traffic needs no lookup.
    let established = NFTRule(
      .match(.transport, .tcp), .match(.tcpHandshakeFlags, .number(0x10)), .accept)
    builder.add(NFTChain(name, .filter(hook, priority: -200), rules: [established] + rules))
  }

  private mutating func add(_ port: HostEnd, of container: Container, among all: [Container]) {
    let inbound = Direction(port: port, isInbound: true)
    let key: [NFTValue] = [.name(port.name)]
    let blocked: ContainerFirewall.AddressSet = container.firewall.blockedSources
    var received: [NFTRule] = builder.matches(.source, in: blocked).map { $0.then(.drop) }
    var bridged: [NFTRule] = []
    if !blocked.isEmpty {
      let fromBlocked = NFTRule(
        .lookup([.inputInterface], in: blockedPorts(of: container.firewall, among: all)))
      bridged = attemptRules(for: port).map(fromBlocked.then(all:)) + [fromBlocked.then(.drop)]
    }
    if container.hasPolicy {
      let sent: [NFTRule] = policy(inbound.reversed, of: container)
      builder.add(NFTChain(inbound.reversed.name, rules: sent))
      received += policy(inbound, of: container)
      bridged.append(NFTRule(.jump(Self.sourceCheck)))
      senders[key] = inbound.reversed.name
      // After destination NAT on the bridge, replies come from the translated address.
      bridgedSenders[key] = "\(inbound.reversed.name)_record"
    }
    builder.add(NFTChain(inbound.name, rules: received))
    builder.add(NFTChain("\(inbound.name)_bridged", rules: bridged))
    (receivers[key], bridgedReceivers[key]) = (inbound.name, "\(inbound.name)_bridged")
  }

  /// Notes who asks for the port's address. Isolation drops ARP, so no other packet follows.
  private mutating func attemptRules(for port: HostEnd) -> [NFTRule] {
    guard port.sharedBridge != nil, let address = port.addresses.compactMap(\.ipv4).first else {
      return []
    }
    builder.add(Self.attemptSet)
    return [
      NFTRule(
        .match(.etherType, .number(0x0806)), .match(.arpTarget, .address(address)),
        .updateTuple(set: Self.attemptSet.name, Self.attemptKey, seconds: Self.attemptSeconds))
    ]
  }

  /// Returns the set of bridge ports of blocked containers, which a forged address cannot evade.
  private mutating func blockedPorts(
    of firewall: ContainerFirewall, among containers: [Container]
  ) -> String {
    let (blocked, open) = (firewall.blockedSources, firewall.openPorts)
    if let name = blockedPortSets[blocked]?[open] { return name }
    let set = NFTSet("blocked_ports_\(blockedPortSetCount)", key: [.inputInterface])
    let owners: [Container] = containers.filter {
      $0.overlayAddresses.contains(where: blocked.contains)
    }
    let names: [String] = owners.flatMap(\.hostEnds).map(\.name).filter { !open.contains($0) }
    builder.add(set, names.map { NFTElement([.name($0)]) })
    blockedPortSets[blocked, default: [:]][open] = set.name
    blockedPortSetCount += 1
    return set.name
  }

  // MARK: Policies

  /// Returns rules that accept allowed requests, and replies to allowed requests.
  private mutating func policy(_ direction: Direction, of container: Container) -> [NFTRule] {
    let name: String = direction.name
    let record = NFTRule(.match(.transport, not: .tcp), .verdict(.goto("\(name)_record")))
    let tracking: (replies: [NFTRule], requests: [NFTRule]) = trackingRules(direction)
    let untracked: [NFTRule] =
      [NFTRule(.match(.transport, .tcp))] + Self.laterFragments
      + Self.versions.map { NFTRule(.ipVersion($0), .match(.transport, .icmp)) }
    let recording: [NFTRule] = untracked + tracking.replies + tracking.requests
    builder.add(NFTChain("\(name)_record", rules: recording.map { $0.then(.return) }))
    let lists: [[ContainerFirewall.Rule]] = direction.lists(of: container)
    guard !lists.isEmpty else { return [record] }

    let replyPolicy: [NFTRule] = direction.reversed.lists(of: container).enumerated().map {
      NFTRule(builder.jump(to: "\(name)_reply_policy_\($0)", $1, direction.peer, .sourcePort))
    }
    builder.add(NFTChain("\(name)_reply", rules: replyPolicy + [NFTRule(.accept)]))
    let replies: [NFTRule] = (Self.statelessReplies + tracking.replies).map {
      $0.then(.verdict(.goto("\(name)_reply")))
    }
    let refusal = NFTRule(builder.refusal())
    let denial: NFTStatement = builder.denial(name, replies + Self.exemptions + [refusal])
    let requestPolicy: [NFTRule] = lists.enumerated().map {
      NFTRule(
        builder.jump(
          to: "\(name)_policy_\($0)", $1, direction.peer, .destinationPort, denial: denial))
    }
    return Self.laterFragments.map { $0.then(.accept) } + requestPolicy + [record]
  }

  /// The first fragment decides for the whole datagram. In the others, many kernels would read
  /// payload as ports.
  private static let laterFragments: [NFTRule] = versions.map {
    NFTRule(.ipVersion($0), .match(.fragmentOffset, not: .number(0)))
  }

  /// TCP segments that do not open a connection, and echo replies.
  private static let statelessReplies: [NFTRule] =
    [NFTRule(.match(.transport, .tcp), .match(.tcpHandshakeFlags, not: .number(0x02)))]
    + versions.map {
      NFTRule(
        .ipVersion($0), .match(.transport, .icmp), .match(.icmpType, .versioned(ipv4: 0, ipv6: 129))
      )
    }

  /// Accepts ARP, neighbour discovery and ICMP errors.
  private static let exemptions: [NFTRule] = [
    NFTRule(.match(.etherType, .number(0x0806)), .accept),
    PolicyTableBuilder.discovery.then(.accept),
    icmp(.ip, types: [3, 11, 12]).then(.accept),
    icmp(.ip6, types: [1, 2, 3, 4]).then(.accept),
  ]

  private static func icmp(_ version: NFTFamily, types: [UInt32]) -> NFTRule {
    NFTRule(
      .ipVersion(version), .match(.transport, .icmp),
      .matchAny(.icmpType, types.map { .number($0) }))
  }

  /// Returns rules that match replies to recorded requests, and rules that record a request.
  ///
  /// The key omits the client's port, so that a set grows with the peers and not with the requests.
  private mutating func trackingRules(
    _ direction: Direction
  ) -> (replies: [NFTRule], requests: [NFTRule]) {
    var (replies, requests): ([NFTRule], [NFTRule]) = ([], [])
    for version in Self.versions {
      for isUDP in [true, false] {
        let suffix: String = "_\(isUDP ? "udp" : "other")_\(version.name)"
        let (own, reverse): (String, String) = (
          direction.name + suffix, direction.reversed.name + suffix
        )
        let request: [NFTField] = [direction.peer, isUDP ? .destinationPort : .transport]
        let reply: [NFTField] = [direction.peer, isUDP ? .sourcePort : .transport]
        let seconds: Int = isUDP ? Self.udpRequestSeconds : Self.requestSeconds
        let match = NFTRule(.ipVersion(version), .matchAny(.transport, [.udp], negated: !isUDP))
        builder.add(NFTSet(own, key: request, kind: .dynamic, ipVersion: version))
        requests.append(match.then(.updateTuple(set: own, request, seconds: seconds)))
        replies.append(
          match.then(
            .lookup(reply, in: reverse), .updateTuple(set: reverse, reply, seconds: seconds)))
      }
    }
    return (replies, requests)
  }

  // MARK: Forged addresses

  /// Drops packets for a container under a policy if the sender has forged its address.
  private mutating func addSourceCheck(
    for containers: [Container], hostAddresses: [UnderlayAddress]
  ) {
    var rules: [NFTRule] = []
    for version in Self.versions {
      let key: [NFTField] = [.inputInterface, .source]
      let owners = NFTSet("owners_\(version.name)", key: key, ipVersion: version)
      var elements: [NFTElement] = []
      for container in containers {
        for address in container.addresses where address.ipVersion == version {
          elements += container.hostEnds.map { NFTElement([.name($0.name), .anyAddress(address)]) }
        }
      }
      builder.add(owners, elements)
      rules.append(NFTRule(.ipVersion(version), .lookup(key, in: owners.name), .return))
    }
    rules.append(PolicyTableBuilder.discovery.then(.return))
    // A Weft container may use only its own addresses; any other sender only unclaimed addresses.
    let known = NFTSet("known_ports", key: [.inputInterface])
    builder.add(known, containers.flatMap(\.hostEnds).map { NFTElement([.name($0.name)]) })
    rules += Self.versions.map {
      NFTRule(.ipVersion($0), .lookup([.inputInterface], in: known.name), .drop)
    }
    let claimed = ContainerFirewall.AddressSet(hostAddresses + containers.flatMap(\.addresses))
    rules += builder.matches(.source, in: claimed).map { $0.then(.drop) }
    builder.add(NFTChain(Self.sourceCheck, rules: rules))

    // The host also routes and relays packets from one bridge port to another.
    let servers: [Container] = containers.filter(\.hasPolicy)
    var indirect: [NFTRule] = builder.matches(
      .destination, in: .init(servers.flatMap(\.secondaryAddresses)))
    let ports: Set<[NFTValue]> = Set(servers.flatMap(\.bindings).map(\.key))
    if !ports.isEmpty {
      indirect += builder.matches(.destination, in: .init(hostAddresses)).map {
        $0.then(.matchTuples([.transport, .destinationPort], ports))
      }
    }
    addBaseChain("input", .input, indirect.map { $0.then(.jump(Self.sourceCheck)) })
  }
}
