// SPDX-License-Identifier: Apache-2.0

package import ControlPlane
package import HostNetwork
package import Inet

/// What a configuration is checked against that only the machine knows.
package struct MachineFacts: Equatable, Sendable {
  /// The cores that weftd may use, by the kernel's numbers.
  package var cores: Set<Int>
  /// The names of the network interfaces.
  package let interfaces: [String]
  /// The IPv4 addresses of each interface that has some.
  package let addresses: [String: [IPv4Address]]
  /// Those at which other hosts may reach each, of both families.
  package var underlayAddresses: [String: [UnderlayAddress]]
  /// Where something on this host takes UDP already.
  package var udpReceivers: [UDPReceiver]
  /// Names by which interfaces are found besides (altnames), each with the interface's own one.
  package var otherNames: [String: String] = [:]
  /// Who has the addresses and the traffic of interfaces that are ports of something.
  package var owners: [String: UnderlayChoice.Owner] = [:]
  /// Why interfaces cannot go through AF_XDP, for those that cannot.
  package var obstacles: [String: String] = [:]
  /// Networks that the host reaches otherwise than through the overlay and its default route.
  package var routes: [IPv4Prefix] = []

  /// Describes a machine.
  package init(
    cores: Set<Int>, interfaces: [String], addresses: [String: [IPv4Address]] = [:],
    udpReceivers: [UDPReceiver] = []
  ) {
    self.cores = cores
    self.interfaces = interfaces
    self.addresses = addresses
    underlayAddresses = addresses.mapValues { $0.map { UnderlayAddress($0) } }
    self.udpReceivers = udpReceivers
  }

  /// What was found on this machine.
  package init(_ machine: Machine) {
    self.init(
      cores: Set(machine.cores), interfaces: machine.links.map(\.name),
      addresses: machine.addresses,
      udpReceivers: machine.udpReceivers)
    let masters = Dictionary(machine.links.map { ($0.index, $0) }) { first, _ in first }
    routes = machine.routes
    underlayAddresses = machine.underlayAddresses
    for link in machine.links {
      for name in link.otherNames { otherNames[name] = link.name }
      obstacles[link.name] = UnderlayChoice.obstacle(toXDPOn: link)
      let master = link.masterIndex.flatMap { masters[$0] }
      owners[link.name] = master.flatMap { UnderlayChoice.Owner(kind: $0.kind, name: $0.name) }
    }
  }

  /// What to do about a device that keeps a UDP port after `weave stop`; nil if there is none.
  static func leftover(at port: UInt16, among interfaces: [String]) -> String? {
    guard interfaces.contains("vxlan-\(port)") else { return nil }
    return
      "the device vxlan-\(port) of Weave Net has it: after `weave stop` the first `weft launch`"
      + " frees it, as does `ip link delete vxlan-\(port)`"
  }

  /// The own name of the interface that is found by `name`; nil if there is none.
  func interface(named name: String) -> String? {
    interfaces.contains(name) ? name : otherNames[name]
  }
}

extension Configuration {
  /// Throws everything that cannot work on this machine.
  package func validate(against machine: MachineFacts) throws(ConfigurationErrors) {
    var issues = ConfigurationIssues(file: origin.file)
    check(against: machine, into: &issues)
    if let errors = issues.errors() { throw errors }
  }

  /// Notes everything that cannot work on this machine; what the reader refused is left out.
  func check(against machine: MachineFacts, into issues: inout ConfigurationIssues) {
    // Weftd makes a tap itself.
    if let name = underlay.interface, !underlay.mode.isTapped {
      check(interface: name, against: machine, into: &issues)
    }
    for core in workers.cores ?? [] where !machine.cores.contains(core) {
      issues.add(
        line: origin.coreLines[core], key: ConfigurationSettings.cores.key.dottedName,
        "core \(core) does not exist", accepted: rangeList(machine.cores))
    }
    checkPort(against: machine, into: &issues)
    checkEndpoints(against: machine, into: &issues)
    if hasMesh {
      checkMesh(against: machine, into: &issues)
      checkAddresses(against: machine, into: &issues)
    }
  }

  private func check(
    interface name: String, against machine: MachineFacts, into issues: inout ConfigurationIssues
  ) {
    func add(_ message: String, accepted: String, _ weight: ConfigurationIssue.Weight = .mistake) {
      issues.add(
        line: origin.interfaceLine, key: ConfigurationSettings.interface.key.dottedName, message,
        accepted: accepted, weight: weight)
    }
    guard let interface = machine.interface(named: name) else {
      let names = machine.interfaces + machine.otherNames.keys.sorted()
      let nearest = nearestWord(to: name, among: names)
      let hint = nearest.map { "; did you mean \(Quoted.text($0))?" } ?? ""
      return add(
        "interface \(Quoted.text(name)) does not exist\(hint)",
        accepted: interfaceList(machine.interfaces), .absence)
    }
    if underlay.mode == .xdp, let obstacle = machine.obstacles[interface] {
      add(
        "\(obstacle), which AF_XDP cannot use",
        accepted: "an Ethernet interface, or another underlay.mode")
    }
    guard machine.underlayAddresses[interface, default: []].isEmpty else { return }
    if let owner = machine.owners[interface] {
      add(
        "\(Quoted.text(name)) is a port of \(owner.text), which has its address and its traffic",
        accepted: owner.interface.map(Quoted.text) ?? "the interface that has the address")
    } else {
      add(
        "\(Quoted.text(name)) has no address yet, by which other hosts reach this one; weftd"
          + " waits for it", accepted: "", .remark)
    }
  }

  /// Our program would take the packets of whoever receives at the port already.
  ///
  /// Without an endpoint nothing of ours comes there.
  private func checkPort(against machine: MachineFacts, into issues: inout ConfigurationIssues) {
    guard !vteps.isEmpty else { return }
    // Packets for any address of this host may arrive in some way, at least at sockets.
    let ours = underlay.interface.map { name in
      machine.interface(named: name).flatMap { machine.addresses[$0] } ?? []
    }
    let taken = machine.udpReceivers.filter {
      $0.port == underlay.vxlanPort
        && ($0.address.bits == 0 || ours?.contains($0.address) != false)
    }
    guard let first = taken.map(\.address).min() else { return }
    issues.add(
      line: origin.vxlanPortLine, key: ConfigurationSettings.vxlanPort.key.dottedName,
      "UDP port \(underlay.vxlanPort) is in use: something on this host receives at \(first)",
      accepted:
        "a port that is free on \(underlay.interface ?? "this host"), the same on all hosts; "
        + "`ss -ulpn` shows who has it (nobody: a VXLAN device of the kernel, see "
        + "`ip -d link show type vxlan`)")
  }

  private func checkEndpoints(
    against machine: MachineFacts, into issues: inout ConfigurationIssues
  ) {
    for (name, addresses) in machine.underlayAddresses.sorted(by: { $0.key < $1.key }) {
      for address in addresses {
        guard let line = origin.vtepLines[address] else { continue }
        issues.add(
          line: line, key: ConfigurationSettings.address.key.dottedName,
          "\(address) is this host's own address, on \(name)",
          accepted: ConfigurationSettings.address.key.accepted)
      }
    }
  }
}

/// Numbers as people write them down: `0 to 3, 6`.
private func rangeList(_ numbers: Set<Int>) -> String {
  var ranges: [ClosedRange<Int>] = []
  for number in numbers.sorted() {
    if let last = ranges.last, last.upperBound + 1 == number {
      ranges[ranges.count - 1] = last.lowerBound...number
    } else {
      ranges.append(number...number)
    }
  }
  return ranges.map { range in
    range.count == 1 ? "\(range.lowerBound)" : "\(range.lowerBound) to \(range.upperBound)"
  }.joined(separator: ", ")
}

/// The first interfaces by name; a host of containers has hundreds.
private func interfaceList(_ names: [String]) -> String {
  let sorted = names.sorted()
  let shown = sorted.prefix(12).map(Quoted.text).joined(separator: ", ")
  return sorted.count > 12 ? "\(shown) and \(sorted.count - 12) more" : shown
}
