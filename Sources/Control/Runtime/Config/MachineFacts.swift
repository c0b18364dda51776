// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
package import Inet
import Sealing
package import TOML

/// The host's CPUs, interfaces, sockets and routes, against which a configuration is validated.
package struct MachineFacts: Equatable, Sendable {
  /// The IDs of the CPUs that weftd may use.
  package var cores: Set<Int>
  /// The names of the network interfaces.
  package let interfaces: [String]
  /// IPv4 addresses by interface name.
  package let addresses: [String: [IPv4Address]]
  /// The IPv4 and IPv6 addresses usable for the underlay, by interface name.
  package var underlayAddresses: [String: [UnderlayAddress]]
  /// The UDP addresses already bound on this host.
  package var udpReceivers: [SocketAddress]
  /// Maps each altname to the interface's primary name.
  package var otherNames: [String: String] = [:]
  /// The master (such as a bridge or bond) of each enslaved interface.
  package var owners: [String: MasterInterface] = [:]
  /// The reason an interface cannot use AF_XDP, by interface name.
  package var blockers: [String: String] = [:]
  /// Likewise for native mode.
  package var nativeBlockers: [String: String] = [:]
  /// The kind of the qdisc that shapes an interface, by interface name.
  package var shapers: [String: String] = [:]
  /// Route destinations, excluding the default route and routes through the overlay.
  package var routes: [IPv4Prefix] = []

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

  /// Returns advice if a VXLAN device left by `weave stop` still holds the UDP port.
  package static func leftover(at port: UInt16, among interfaces: [String]) -> String? {
    guard interfaces.contains("vxlan-\(port)") else { return nil }
    return
      "the device vxlan-\(port) of Weave Net has it: after `weave stop` the first `weft launch`"
      + " frees it, as does `ip link delete vxlan-\(port)`"
  }

  /// Resolves a name or altname to the interface's primary name.
  func interface(named name: String) -> String? {
    interfaces.contains(name) ? name : otherNames[name]
  }
}

/// A bridge, bond or team that takes over the addresses and traffic of its member interfaces.
package struct MasterInterface: Equatable, Sendable {
  /// For messages, like `the bridge br0`.
  package let text: String
  /// The interface to configure instead of the member; nil for Open vSwitch.
  package let interface: String?

  /// Returns nil for masters whose members keep their addresses and traffic, such as a VRF.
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

  /// Returns the error message for using the member `port` as the underlay interface.
  package func problem(of port: String) -> String {
    "\(port) is a port of \(text), which has its address and its traffic; give"
      + " \(interface ?? "the interface with the address") under [underlay] interface, and"
      + " restart weftd"
  }
}

extension Configuration {
  /// Throws an error listing every setting that cannot work on this host.
  package func validate(against machine: MachineFacts) throws(ConfigurationErrors) {
    var issues = ConfigurationIssueCollector(sources: sources)
    check(against: machine, into: &issues)
    if let errors = issues.errors() { throw errors }
  }

  /// Records the settings that cannot work on this host, skipping values that failed to parse.
  func check(against machine: MachineFacts, into issues: inout ConfigurationIssueCollector) {
    // weftd creates the tap device itself.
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
    interface name: String, against machine: MachineFacts,
    into issues: inout ConfigurationIssueCollector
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
    } else if self.underlay.mode == .xdp, self.underlay.xdp != .generic,
      let blocker = machine.nativeBlockers[interface]
    {
      add(
        "\(blocker), on which native AF_XDP receives nothing",
        accepted: "a NIC, or this interface without underlay.mode and underlay.xdp")
    }
    let mayUseXDP: Bool =
      self.underlay.mode == .xdp || self.underlay.mode == .automatic && self.datapath == .engine
    if mayUseXDP, machine.blockers[interface] == nil, let kind = machine.shapers[interface] {
      add(
        "AF_XDP bypasses the \(kind) qdisc of \(SafeQuoting.text(name)), which therefore does not "
          + "limit the overlay's traffic", accepted: "", .remark)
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

  /// Reports a VXLAN port that is already bound, because our BPF program would steal that socket's
  /// packets. Applies only if a VTEP is configured.
  private func checkPort(
    against machine: MachineFacts, into issues: inout ConfigurationIssueCollector
  ) {
    let underlay: Underlay = self.underlay
    guard !vteps.isEmpty, underlay.isValid(\.vxlanPort) else { return }
    // Without an underlay interface, a socket on any local address conflicts.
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

  /// Reports a non-local listen address, an unavailable cipher and UDP ports that are in use.
  private func checkMesh(
    against machine: MachineFacts, into issues: inout ConfigurationIssueCollector
  ) {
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
    against machine: MachineFacts, into issues: inout ConfigurationIssueCollector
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

/// Formats numbers as ranges, like `0 to 3, 6`.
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

/// Lists only the first 12 names, since a container host can have hundreds of interfaces.
private func interfaceList(_ names: [String]) -> String {
  let sorted = names.sorted()
  let shown = sorted.prefix(12).map(SafeQuoting.text).joined(separator: ", ")
  return sorted.count > 12 ? "\(shown) and \(sorted.count - 12) more" : shown
}
