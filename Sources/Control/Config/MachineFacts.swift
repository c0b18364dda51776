// SPDX-License-Identifier: Apache-2.0

package import Inet
import Sealing
package import TOML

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
  package var udpReceivers: [SocketAddress]
  /// Names by which interfaces are found besides (altnames), each with the interface's own one.
  package var otherNames: [String: String] = [:]
  /// Who has the addresses and the traffic of interfaces that are ports of something.
  package var owners: [String: MasterInterface] = [:]
  /// Why interfaces cannot go through AF_XDP, for those that cannot.
  package var blockers: [String: String] = [:]
  /// Networks that the host reaches otherwise than through the overlay and its default route.
  package var routes: [IPv4Prefix] = []

  /// Describes a machine.
  package init(
    cores: Set<Int>, interfaces: [String], addresses: [String: [IPv4Address]] = [:],
    udpReceivers: [SocketAddress] = []
  ) {
    self.cores = cores
    self.interfaces = interfaces
    self.addresses = addresses
    underlayAddresses = addresses.mapValues { $0.map { UnderlayAddress($0) } }
    self.udpReceivers = udpReceivers
  }

  /// What to do about a device that keeps a UDP port after `weave stop`; nil if there is none.
  package static func leftover(at port: UInt16, among interfaces: [String]) -> String? {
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

/// Who has the addresses and the traffic of an interface that is one of its ports.
package struct MasterInterface: Equatable, Sendable {
  /// What it is and is called, like `the bridge br0`.
  package let text: String
  /// Which interface is to be named instead; nil if the kernel does not tell.
  package let interface: String?

  /// Nil for what leaves both to its ports, such as a VRF.
  package init?(kind: String?, name: String) {
    switch kind {
    case "bridge", "bond", "team":
      text = "the \(kind ?? "") \(name)"
      interface = name
    case "openvswitch":
      text = "an Open vSwitch bridge"
      interface = nil
    default: return nil
    }
  }

  /// What is wrong with a configuration that names a port of it.
  package func problem(of port: String) -> String {
    "\(port) is a port of \(text), which has its address and its traffic; give"
      + " \(interface ?? "the interface with the address") under [underlay] interface, and"
      + " restart weftd"
  }
}

extension Configuration {
  /// Throws everything that cannot work on this machine.
  package func validate(against machine: MachineFacts) throws(ConfigurationErrors) {
    var issues = ConfigurationIssues(file: file)
    check(against: machine, into: &issues)
    if let errors = issues.errors() { throw errors }
  }

  /// Notes everything that cannot work on this machine; what the reader refused is left out.
  func check(against machine: MachineFacts, into issues: inout ConfigurationIssues) {
    // Weftd makes a tap itself.
    if let name = self.underlay.interface, !self.underlay.mode.isTapped {
      check(interface: name, against: machine, into: &issues)
    }
    for core in self.workers.cores ?? [] where !machine.cores.contains(core) {
      issues.add(
        self.workers, \.cores, element: .integer(core),
        "core \(core) does not exist", accepted: rangeList(machine.cores))
    }
    checkPort(against: machine, into: &issues)
    checkEndpoints(against: machine, into: &issues)
    if hasMesh {
      checkMesh(against: machine, into: &issues)
      if case .network = self.ipam.range, let overlap = self.ipam.overlap(with: machine.routes) {
        issues.add(
          self.ipam, \.range, "\(overlap) You must pick another range and set it on all hosts.",
          accepted: "a network that overlaps no route of this host; see `ip route`")
      }
    }
  }

  private func check(
    interface name: String, against machine: MachineFacts, into issues: inout ConfigurationIssues
  ) {
    func add(_ message: String, accepted: String, _ weight: ConfigurationIssue.Severity = .mistake)
    {
      issues.add(
        self.underlay, \.interface, message,
        accepted: accepted, weight: weight)
    }
    guard let interface = machine.interface(named: name) else {
      let names = machine.interfaces + machine.otherNames.keys.sorted()
      let nearest = nearestWord(to: name, among: names)
      let hint = nearest.map { "; did you mean \(SafeQuoting.text($0))?" } ?? ""
      return add(
        "interface \(SafeQuoting.text(name)) does not exist\(hint)",
        accepted: interfaceList(machine.interfaces), .absence)
    }
    if self.underlay.mode == .xdp, let blocker = machine.blockers[interface] {
      add(
        "\(blocker), which AF_XDP cannot use",
        accepted: "an Ethernet interface, or another underlay.mode")
    }
    guard machine.underlayAddresses[interface, default: []].isEmpty else { return }
    if let owner = machine.owners[interface] {
      add(
        """
        \(SafeQuoting.text(name)) is a port of \(owner.text), which has its address and its \
        traffic
        """,
        accepted: owner.interface.map(SafeQuoting.text) ?? "the interface that has the address")
    } else {
      add(
        "\(SafeQuoting.text(name)) has no address yet, by which other hosts reach this one; weftd"
          + " waits for it", accepted: "", .remark)
    }
  }

  /// Our program would take the packets of whoever receives at the port already.
  ///
  /// Without an endpoint nothing of ours comes there.
  private func checkPort(against machine: MachineFacts, into issues: inout ConfigurationIssues) {
    let underlay: Underlay = self.underlay
    guard !vteps.isEmpty, underlay.isValid(\.vxlanPort) else { return }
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
      underlay, \.vxlanPort,
      "UDP port \(underlay.vxlanPort) is in use: something on this host receives at \(first)",
      accepted:
        "a port that is free on \(underlay.interface ?? "this host"), the same on all hosts; "
        + "`ss -ulpn` shows who has it (nobody: a VXLAN device of the kernel, see "
        + "`ip -d link show type vxlan`)")
  }

  /// Notes an address to receive at that is another host's, and a port that somebody else has.
  private func checkMesh(against machine: MachineFacts, into issues: inout ConfigurationIssues) {
    let mesh: Mesh = self.mesh
    let address = mesh.listenAddress
    let isOurs =
      address == self.underlay.address?.address
      || machine.underlayAddresses.values.contains { $0.contains(address) }
    if !address.isAny, !address.isLoopback, !isOurs {
      issues.add(
        mesh, \.listenAddress, "\(address) is not an address of this host", weight: .absence)
    }
    if let cipher = mesh.cipher, !cipher.isAvailable {
      issues.add(
        mesh, \.cipher,
        CipherSuite.libraryProblem ?? "this CPU lacks the instructions that \(cipher.name) needs",
        accepted: (["auto"] + CipherSuite.available.map(\.name)).map { "\"\($0)\"" }
          .joined(separator: ", "))
    }
    for port in [mesh.port, mesh.framePort] where mesh.isValid(\.port) {
      let taken = machine.udpReceivers.filter {
        $0.port == port && ($0.address.bits == 0 || address.isAny || $0.address == address.ipv4)
      }
      guard let first = taken.map(\.address).min() else { continue }
      issues.add(
        mesh, \.port,
        "UDP port \(port) is in use: something on this host receives at \(first)",
        accepted: "a port that is free, and the one above it as well; "
          + (MachineFacts.leftover(at: port, among: machine.interfaces)
            ?? "`ss -ulpn` shows the owner, possibly a Weave Net router"))
    }
  }

  private func checkEndpoints(
    against machine: MachineFacts, into issues: inout ConfigurationIssues
  ) {
    for (name, addresses) in machine.underlayAddresses.sorted(by: { $0.key < $1.key }) {
      for address in addresses {
        guard let line = vtepLines[address] else { continue }
        issues.add(
          line: line, key: "vtep.address",
          "\(address) is this host's own address, on \(name)",
          accepted: ConfigurationSchema.shared.vtep.address.accepted)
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
  let shown = sorted.prefix(12).map(SafeQuoting.text).joined(separator: ", ")
  return sorted.count > 12 ? "\(shown) and \(sorted.count - 12) more" : shown
}
