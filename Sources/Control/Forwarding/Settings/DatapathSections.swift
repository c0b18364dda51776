// SPDX-License-Identifier: Apache-2.0

package import Forwarding
package import HostAPI
package import Inet
import TOML

package final class UnderlaySchema: SectionSchema {
  package let header = SectionHeader(
    "underlay",
    help: "The network that carries encapsulated frames between hosts.")

  package let interface: Setting<String?> = Setting(
    "interface", .interfaceName("the name of an interface, its own or an altname, 1 to 127 bytes"),
    unset: "none",
    help: """
      The interface that leads to the other hosts. Hosts behind other interfaces, and all hosts if \
      the key is unset, are reached through UDP sockets. In the modes `memif` and `dpdk` this is \
      the tap device that weftd creates, memif0 or dpdk0 by default. In other modes, "auto" \
      chooses by the routes as `weft join` does, and keeps that choice until the NIC is replaced.
      """)

  package let mode: Setting<UnderlayMode> = Setting(
    "mode", .choice(), default: .automatic,
    help: """
      How outer packets are sent and received. `automatic`: as `datapath` selects if the interface \
      supports that, otherwise through UDP sockets. `xdp`: through AF_XDP, or weftd does not \
      start. `socket`: through UDP sockets, with no BPF program on the interface. `memif`: through \
      memory shared with a client. `dpdk`: through a DPDK device.
      """)

  package let vxlanPort: Setting<UInt16> = Setting(
    "vxlan_port", .integer(1...65535), default: 4789,
    help: "The UDP port that receives VXLAN from `[[vtep]]` endpoints.")

  package let xdp: Setting<XDPMode> = Setting(
    "xdp", .choice(), default: .automatic,
    help: """
      Where the XDP program runs: in the driver (`native`) or in the network stack (`generic`, \
      slower); `automatic` prefers the driver. A veth interface uses native mode or UDP sockets, \
      unless `mode` is `xdp`.
      """)

  package let copiesDSCP: Setting<Bool> = Setting(
    "copy_dscp", .flag, default: false, reload: .always,
    help: """
      Copies the inner packet's DSCP to the outer header, so that the underlay applies the \
      containers' QoS marks.
      """)

  package let usesTransmitRing: Setting<Bool> = Setting(
    "transmit_ring", .flag, default: false,
    help: """
      Encrypts streams into memory that the NIC reads without a copy. Enable this only for a NIC \
      with `tx-udp-segmentation`.
      """)

  package let memif: Setting<String?> = Setting(
    "memif", .memifSocket(MemifName.acceptedPath, hasNamespace: false), unset: "none",
    help: "The socket that the underlay's memif client connects to. Required in mode `memif`.")

  package let dpdk: Setting<[DPDKDevice]> = Setting(
    "dpdk", .devices(atMost: DPDKBond.memberCountMax), default: [], shownAs: "none",
    help: """
      The NIC or virtual device, for Weft's exclusive use, or the members of a `bond`. Required in \
      mode `dpdk`.
      """)

  package let bond: Setting<DPDKBond.Mode?> = Setting(
    "bond", .choice(), unset: "none",
    help: """
      Bonds the devices in `dpdk`, which need the same driver. `active-backup` uses one at a time, \
      with any switch. `lacp` uses all, with a switch that has a port channel for them.
      """)

  package let address: Setting<UnderlayPrefix?> = Setting(
    "address",
    .text("an address with its prefix length like \"192.0.2.1/24\" or \"2001:db8::1/64\"") { text in
      guard let prefix = UnderlayPrefix(text) else {
        return .bad("is not an address with a length")
      }
      let isHost: Bool =
        prefix.ipv4.map { (try? AddressListValidator.sorted([.address($0)])) != nil }
        ?? prefix.address.isUnicast
      return isHost ? .good(prefix) : .bad("is not the address of a host")
    }, unset: "none",
    help: "The tap device's IP address. Required in the modes `memif` and `dpdk`.")

  package let gateway: Setting<UnderlayAddress?> = Setting(
    "gateway",
    .ipAddress("a router's address in the subnet of `address`, or a link-local IPv6 address") {
      $0.isUnicast && !$0.isLoopback || $0.mapped.isLinkLocal
        ? nil : "\($0) is not the address of a router"
    }, unset: "none", reload: .always,
    help: """
      The router that leads to hosts in other subnets, in the modes `memif` and `dpdk`. Beside an \
      `address` of one host (/32 or /128), the router may have any address.
      """)

  package let routes: Setting<[UnderlayPrefix]> = Setting(
    "routes",
    .list("a list of up to 256 subnets like [\"198.51.100.0/24\"]", atMost: 256) { text in
      guard let prefix = UnderlayPrefix(text) else { return .bad("is not a subnet with a length") }
      return prefix.address == prefix.network
        ? .good(prefix) : .bad("has host bits; write \(prefix.network)/\(prefix.length)")
    }, default: [], shownAs: "the default route", reload: .always,
    help: """
      The subnets that are reached through `gateway`. A route of the host's own to the same \
      subnet takes precedence, so set this key on a host that has a default route.
      """)

  package let vlan: Setting<UInt16?> = Setting(
    "vlan", .integer(1...4094), unset: "none",
    help: """
      The 802.1Q VLAN of all frames, in the modes `memif` and `dpdk`. Untagged frames and those of \
      other VLANs are dropped. In other modes, name the kernel's VLAN interface in `interface`.
      """)

  package let mac: Setting<MACAddress?> = Setting(
    "mac", .unicastMAC, unset: "the NIC's address, else 02:00 and the four bytes of `address`",
    help: "The tap device's MAC address, in the modes `memif` and `dpdk`.")

  package let mtu: Setting<Int> = Setting(
    "mtu", .integer(576...65521, unit: "bytes"), default: 1500, shownAs: "1500 in these modes",
    help: "The tap device's MTU, in the modes `memif` and `dpdk`.")
}

package final class DPDKSchema: SectionSchema {
  package let header = SectionHeader(
    "dpdk",
    help: "DPDK start-up options, used if the underlay or a port names a DPDK device.")

  package let usesHugePages: Setting<Bool?> = Setting(
    "huge_pages", .flag, unset: "true if a NIC is named and enough huge pages are free",
    help: "Allocates DPDK's own memory from huge pages. Required for a NIC without an IOMMU.")

  package let memoryMebibytes: Setting<Int?> = Setting(
    "memory", .integer(16...65536, unit: "MiB"), unset: "what the devices need",
    help: """
      The memory that DPDK reserves at start for rings and frame descriptors. Only huge-page \
      memory can grow later.
      """)

  package let allowsZeroCopy: Setting<Bool> = Setting(
    "zero_copy", .flag, default: true,
    help: """
      Lets NICs read and write the workers' frame buffers directly where possible. Disable this \
      for a driver that fails with zero copy.
      """)
}

package final class WorkersSchema: SectionSchema {
  package let header = SectionHeader(
    "workers",
    help: "The threads that forward frames.")

  /// The default limit for an underlay on UDP sockets: each worker adds a queue to every port.
  package static let socketWorkerCountMax: Int = 4

  package let cores: Setting<[Int]?> = Setting(
    "cores", .distinctNumbers("core", in: 0...1023, countMax: SnapshotMemory.workerCountMax),
    unset: "as many workers as the load needs, on all cores but the first and at most "
      + "\(SnapshotMemory.workerCountMax). With AF_XDP, or an `underlay.mode` other than "
      + "`automatic`, the number is fixed: the queue count of `underlay.interface` if the "
      + "underlay may use AF_XDP, else at most "
      + "\(WorkersSchema.socketWorkerCountMax)",
    help: "The CPU cores for a fixed number of workers. One worker is pinned to each core.")

  package let idle: Setting<IdleMode> = Setting(
    "idle", .choice(), default: .adaptive,
    help: """
      Whether an idle worker sleeps (`adaptive`) or busy-polls for the lowest latency (`spin`).
      """)

  package let frames: Setting<Int> = Setting(
    "frames", .powerOfTwo(1024...1_048_576), default: 16384,
    help: "The number of 4 KiB frame buffers per worker.")
}

/// How encapsulated packets are sent to and received from other hosts.
package enum UnderlayMode: String, CaseIterable, Sendable {
  /// Uses a BPF program if the interface supports one, otherwise UDP sockets.
  case automatic
  /// Requires AF_XDP; weftd fails to start without it.
  case xdp
  /// Uses UDP sockets and attaches no BPF program.
  case socket
  /// Uses memory shared with a memif client.
  case memif
  /// Uses a DPDK device.
  case dpdk

  /// Whether the underlay bypasses the kernel, so that weftd creates a tap device for the host's
  /// own traffic.
  package var isTapped: Bool { self == .memif || self == .dpdk }
}

extension Configuration {
  /// How frames are forwarded.
  package enum Datapath: String, CaseIterable, Sendable {
    /// Workers forward all frames, using AF_XDP.
    case engine
    /// Workers forward all frames, using AF_PACKET with GSO.
    case segments
    /// The kernel fast path forwards frames where possible, and workers handle the rest.
    case automatic
  }

  /// The DPDK devices of the underlay and the ports, in that order.
  package var dpdkDevices: [DPDKDevice] {
    self.underlay.dpdk + ports.compactMap(\.dpdk)
  }

  /// Selects AF_XDP if `datapath` is absent and another key requests XDP.
  mutating func resolveDatapath() {
    let modes: [XDPMode] = [self.underlay.xdp, self.attachments.xdp]
    let asksForXDP: Bool = self.underlay.mode == .xdp || modes.contains { $0 != .automatic }
    if asksForXDP, self.general.line(of: \.datapath) == nil { self.datapath = .engine }
  }
}

extension Configuration.Underlay {
  /// Checks the keys that depend on the mode, and gives a tap device its default name.
  mutating func resolveMode(into issues: inout ConfigurationIssueCollector) {
    let mode: UnderlayMode = self.mode
    if mode == .xdp, line(of: \.interface) == nil {
      issues.add(
        self, \.mode, "\"xdp\" needs an interface, and none is named",
        accepted: "\"xdp\" with an interface, or another mode")
    }
    restrict(\.memif, to: [.memif], isRequired: true, into: &issues)
    restrict(\.dpdk, to: [.dpdk], isRequired: true, into: &issues)
    restrict(\.address, to: [.memif, .dpdk], isRequired: true, into: &issues)
    restrict(\.mac, to: [.memif, .dpdk], isRequired: false, into: &issues)
    restrict(\.mtu, to: [.memif, .dpdk], isRequired: false, into: &issues)
    restrict(\.gateway, to: [.memif, .dpdk], isRequired: false, into: &issues)
    restrict(\.routes, to: [.memif, .dpdk], isRequired: false, into: &issues)
    restrict(\.vlan, to: [.memif, .dpdk], isRequired: false, into: &issues)
    restrict(\.bond, to: [.dpdk], isRequired: false, into: &issues)
    guard mode.isTapped else { return }
    if mode == .dpdk { checkBond(into: &issues) }
    checkGateway(into: &issues)
    if line(of: \.interface) == nil { self.interface = "\(mode.rawValue)0" }
    if let name = self.interface, name.utf8.count > 15 {
      issues.add(
        self, \.interface, "\(SafeQuoting.text(name)) is too long for a tap",
        accepted: "a name of 1 to 15 bytes")
    }
  }

  /// Empty without a bond.
  package var bondMembers: [DPDKDevice] { self.bond == nil ? [] : self.dpdk }

  private func checkBond(into issues: inout ConfigurationIssueCollector) {
    let names: [String] = self.dpdk.map(\.name)
    if let twice = names.first(where: { name in names.count { $0 == name } > 1 }) {
      issues.add(self, \.dpdk, "\(twice) is listed twice", accepted: "each device once")
    } else if names.count > 1, line(of: \.bond) == nil {
      issues.add(
        self, \.dpdk, "names \(names.count) devices, and underlay.bond is missing",
        accepted: "one device, or several with bond = \(schema.bond.accepted)")
    } else if let guest: DPDKDevice = bondMembers.first(where: \.isVhost) {
      issues.add(
        self, \.dpdk, "\(guest.name) cannot be a member of a bond",
        accepted: "NICs, or virtual devices other than vhost-user")
    }
  }

  private func checkGateway(into issues: inout ConfigurationIssueCollector) {
    guard line(of: \.gateway) != nil else {
      guard !self.routes.isEmpty else { return }
      return issues.add(
        self, \.routes, "needs a gateway, and none is named",
        accepted: "routes with underlay.gateway, or no such key")
    }
    guard let gateway: UnderlayAddress = self.gateway, let own: UnderlayPrefix = self.address
    else { return }
    let family: String = own.address.isIPv6 ? "IPv6" : "IPv4"
    let isOnLink: Bool = own.contains(gateway) || own.isSingle || gateway.mapped.isLinkLocal
    if gateway.isIPv6 != own.address.isIPv6 || gateway == own.address || !isOnLink {
      let subnet: String = own.isSingle ? "" : " in \(own.network)/\(own.length)"
      issues.add(
        self, \.gateway, "\(gateway) is not a neighbour of \(own)",
        accepted: "another \(family) address\(subnet)"
          + (own.address.isIPv6 ? ", or a link-local one" : ""))
    } else if let subnet: IPv4Prefix = own.ipv4?.subnet, subnet.length < 31,
      gateway.ipv4 == subnet.network || gateway.ipv4 == subnet.broadcast
    {
      let kind: String = gateway.ipv4 == subnet.network ? "network" : "broadcast"
      issues.add(
        self, \.gateway, "\(gateway) is the \(kind) address of \(subnet)",
        accepted: "the address of a router in that subnet")
    }
    if let route = self.routes.first(where: { $0.address.isIPv6 != own.address.isIPv6 }) {
      issues.add(
        self, \.routes, "\(route) is not of the family of \(own)", accepted: "\(family) subnets")
    }
  }

  private func restrict<Value>(
    _ key: KeyPath<UnderlaySchema, Setting<Value>>, to modes: [UnderlayMode], isRequired: Bool,
    into issues: inout ConfigurationIssueCollector
  ) {
    let mode: UnderlayMode = self.mode
    if line(of: key) != nil, isValid(key), !modes.contains(mode) {
      let names: String = modes.map { "\"\($0.rawValue)\"" }.joined(separator: " or ")
      issues.add(
        self, key, "is not for the mode \"\(mode.rawValue)\"",
        accepted: "mode = \(names), or no such key")
    } else if line(of: key) == nil, isRequired, modes.contains(mode) {
      let setting: Setting<Value> = schema[keyPath: key]
      issues.add(
        line: line(of: \.mode), key: schema.header.path(of: setting.name),
        "is missing, and the mode \"\(mode.rawValue)\" needs it", accepted: setting.accepted)
    }
  }
}
