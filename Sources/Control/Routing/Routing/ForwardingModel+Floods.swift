// SPDX-License-Identifier: Apache-2.0

public import Forwarding
public import Inet

/// The floods that the local ports want. A port that is not listed gets all.
public struct FloodRules: Equatable, Sendable {
  public struct Port: Equatable, Sendable {
    /// Nil if the port gets all ARP requests and unknown unicast.
    public var identity: IsolationRules.PermittedSourceAddresses?
    /// Nil if the port gets all groups.
    public var groups: Set<UnderlayAddress>?
    /// Whether the port gets the membership reports of others.
    public var hearsReports: Bool = true
    public var isQueried: Bool = false

    public init() {}
  }

  public var ports: [PortIndex: Port] = [:]
  public var filtersIPv6: Bool = false

  public init() {}
}

/// What the `FloodTable` is made from.
struct DesiredFloodState {
  /// Nil if floods go to everybody.
  var rules: FloodRules?
  /// A peer that is not listed gets all floods.
  var interests: [EndpointIndex: FloodInterest] = [:]
  var isPending: Bool = false
  /// Whether the MAC table refused addresses when the table was last written.
  var wasCrowded: Bool = false
}

/// Collects the entries of a `FloodTable`.
private struct FloodTableBuilder {
  /// Bounds the time that a rebuild takes. Further peers get all floods.
  private static let entryCountMax: Int = 1 << 17

  private var entries: [UInt64] = []
  private var subnets: Set<IPv4Prefix> = []

  mutating func add(_ recipient: Location, to list: FloodTable.List, _ value: UInt32 = 0) {
    entries.append(FloodTable.Key(list, value).entry(for: recipient))
  }

  mutating func add(_ port: PortIndex, _ rules: FloodRules.Port) {
    let location = Location(port)
    if rules.hearsReports { add(location, to: .routerPorts) }
    if rules.isQueried { add(location, to: .queriedPorts) }
    if rules.groups == nil { add(location, to: .allGroupPorts) }
    for group in rules.groups ?? [] {
      add(location, to: .portsByGroup, FloodTable.value(ofGroup: group))
    }
    guard let identity = rules.identity else { return add(location, to: .openPorts) }
    add(location, to: .portsByMAC, UInt32(truncatingIfNeeded: identity.mac.bits))
    for address in identity.addresses {
      add(location, to: .portsByAddress, address.address.bits)
      guard subnets.insert(address.subnet).inserted else { continue }
      add(Location(PortIndex(0)), to: .knownSubnets, address.network.bits)
    }
  }

  /// Call after all ports have been added.
  mutating func add(_ endpoint: EndpointIndex, _ wanted: FloodInterest?, answersQueries: Bool) {
    let location = Location(endpoint)
    let interest: FloodInterest? = entries.count < Self.entryCountMax ? wanted : nil
    if let interest, !interest.wantsAllGroups {
      for group in interest.groups {
        add(location, to: .hostsByGroup, FloodTable.value(ofGroup: group))
      }
    } else {
      add(location, to: .allGroupHosts)
    }
    guard let addresses = interest?.addresses else { return add(location, to: .openHosts) }
    if answersQueries { add(location, to: .selectiveHosts) }
    for block in addresses.blocks { add(location, to: .hostsByBlock, block.bits) }
    for subnet in subnets where addresses.wantsBroadcasts(from: subnet) {
      add(location, to: .hostsBySubnet, subnet.address.bits)
    }
  }

  /// Returns nil if there is no entry or no memory.
  func makeTable() -> AtomicWordsMapping? {
    var words: [UInt64] = []
    for entry in entries.sorted() where entry != words.last { words.append(entry) }
    guard !words.isEmpty, let memory = try? AtomicWordsMapping(count: words.count) else {
      return nil
    }
    for (index, word) in words.enumerated() { memory.words[index] = word }
    return memory
  }
}

extension ForwardingModel {
  /// With nil, every flood goes to everybody.
  public mutating func setFloodRules(_ rules: FloodRules?) {
    let old: FloodRules? = floods.rules
    floods.rules = rules
    // The table lists only the ports that receive floods. `addPort` causes a rewrite for a new one.
    if rules?.filtersIPv6 != old?.filtersIPv6
      || ports.contains(where: { $1 && rules?.ports[$0] != old?.ports[$0] })
    {
      floods.isPending = true
    }
  }

  /// With nil, the peer gets all floods.
  public mutating func setInterest(_ interest: FloodInterest?, of peer: EndpointIndex) {
    guard interest != floods.interests[peer] else { return }
    (floods.interests[peer], floods.isPending) = (interest, true)
  }

  /// Call before `writeFlood`, since the table lists the same ports and endpoints.
  mutating func writeFloodTable() {
    guard floods.isPending || isFloodPending || floods.wasCrowded == crowded.isEmpty else { return }
    (floods.isPending, floods.wasCrowded, isChanged) = (false, !crowded.isEmpty, true)
    guard let rules: FloodRules = floods.rules else { return writer.setFloodTable(nil) }
    var builder = FloodTableBuilder()
    if rules.filtersIPv6 { builder.add(Location(PortIndex(0)), to: .ipv6) }
    for port in floodPorts { builder.add(port, rules.ports[port] ?? FloodRules.Port()) }
    for endpoint in floodEndpoints {
      // An answer is of no use if its address cannot be learned.
      builder.add(endpoint, floods.interests[endpoint], answersQueries: crowded.isEmpty)
    }
    writer.setFloodTable(builder.makeTable())
  }
}
