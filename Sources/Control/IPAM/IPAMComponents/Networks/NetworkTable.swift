// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import IPAM
internal import IPAMAPI
internal import Inet

/// The named networks that follow from all hosts' claims. The older network wins a conflict.
struct NetworkTable {
  struct Network {
    var report: NetworkReport
    /// When the first host created the network, in Unix seconds.
    var created: Int
    /// The older network whose name or subnet conflicts with this one; nil without a conflict.
    var winner: NetworkReport?
    var users = SubnetUsers()
  }

  /// Of networks outside the allocation range. Each has a ring on every host, and lengthens the
  /// list of subnets that isolation searches.
  static let ringCountMax: Int = 64

  /// Oldest first, in the same order on all hosts.
  private(set) var networks: [Network] = []
  /// The subnets of the networks whose name an older network has.
  private(set) var splitSubnets: Set<IPv4Prefix> = []

  init(_ records: [HostNetworkClaims] = []) {
    var merged: [String: Network] = [:]
    for record in records.sorted(by: { $0.nickname < $1.nickname }) {
      for claim in record.claims {
        guard let created = claim.created else { continue }
        let key: String = "\(claim.name) \(claim.subnet)"
        let report = NetworkReport(name: claim.name, subnet: claim.subnet, state: .ok, hosts: [])
        var network = merged.removeValue(forKey: key) ?? Network(report: report, created: created)
        network.created = min(network.created, created)
        let isGrant: Bool = record.host == .unknown
        if !isGrant || network.report.hosts.last != record.nickname {
          network.report.hosts.append(record.nickname.isEmpty ? "\(record.host)" : record.nickname)
        }
        if !isGrant { network.users.hosts.append(record.host) }
        if claim.isChosen == true { network.users.isChosen = true }
        merged[key] = network
      }
    }
    networks = merged.sorted { ($0.value.created, $0.key) < ($1.value.created, $1.key) }
      .map(\.value)
    markOverlaps()
    markSplits()
  }

  private mutating func markOverlaps() {
    let subnets: [IPv4Prefix] = networks.map(\.report.subnet)
    let order: [Int] = subnets.indices.sorted {
      (subnets[$0].address, subnets[$0].length, $0) < (subnets[$1].address, subnets[$1].length, $1)
    }
    var enclosing: [Int] = []
    for index in order {
      enclosing.removeAll { !subnets[$0].covers(subnets[index]) }
      for outer in enclosing where networks[outer].report.name != networks[index].report.name {
        networks[max(outer, index)].report.state = .blocked
        networks[max(outer, index)].winner = networks[min(outer, index)].report
      }
      if enclosing.last.map({ subnets[$0] }) != subnets[index] { enclosing.append(index) }
    }
  }

  private mutating func markSplits() {
    var oldest: [String: NetworkReport] = [:]
    for (index, network) in networks.enumerated() where network.report.state == .ok {
      if let winner = oldest[network.report.name] {
        (networks[index].report.state, networks[index].winner) = (.split, winner)
        splitSubnets.insert(network.report.subnet)
      } else {
        oldest[network.report.name] = network.report
      }
    }
  }

  var subnets: Set<IPv4Prefix> { Set(networks.map(\.report.subnet)) }

  /// Versions before 0.6.0 do not say that they have chosen a subnet, but most got their first
  /// choice.
  func users(_ chooser: SubnetChooser) -> [IPv4Prefix: SubnetUsers] {
    var users: [IPv4Prefix: SubnetUsers] = [:]
    for var network in networks
    where network.report.state != .blocked && !network.users.hosts.isEmpty {
      let (name, subnet) = (network.report.name, network.report.subnet)
      network.users.isChosen =
        network.users.isChosen
        || chooser.subnet(for: name, in: [AddressRange(chooser.range)], taken: []) == subnet
      users[subnet] = network.users
    }
    return users
  }

  /// The address rings of the networks outside `range`. Of overlapping ones, the oldest has one.
  func rings(outside range: IPv4Prefix) -> [SubnetRingID] {
    var rings: [SubnetRingID] = []
    for network in networks where network.report.state != .blocked {
      let subnet: IPv4Prefix = network.report.subnet
      guard subnet.isUsable(outside: range), rings.count < Self.ringCountMax,
        !rings.contains(where: { $0.subnet.intersects(subnet) })
      else { continue }
      rings.append(SubnetRingID(subnet, created: network.created))
    }
    return rings
  }

  /// The network that further hosts join.
  func network(named name: String) -> Network? {
    networks.first { $0.report.name == name && $0.report.state == .ok }
  }

  func network(of claim: NetworkClaim) -> Network? {
    networks.first { $0.report.subnet == claim.subnet && $0.report.name == claim.name }
  }

  var problems: [Problem] {
    networks.compactMap { network in
      guard let winner = network.winner else { return nil }
      let (own, hosts) = (network.report, network.report.hosts.abridged ?? "")
      let fault: String =
        own.state == .split
        ? "has \(winner.subnet) on \(winner.hosts.abridged ?? "") but \(own.subnet) on \(hosts), "
          + "and the two parts cannot reach each other"
        : "is blocked, because its subnet \(own.subnet) overlaps the network \(winner.name)"
      return Problem(
        .networkConflict,
        "the network \(own.name) \(fault): on \(hosts), remove the network and create it "
          + "again (compose down, then compose up)")
    }
  }
}
