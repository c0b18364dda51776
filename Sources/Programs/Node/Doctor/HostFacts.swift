// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Config
internal import Forwarding
internal import HostNetwork
internal import Inet
internal import MeshAPI
internal import Sealing
internal import XDP

/// The host state that both `weft doctor` and the daemon check. `findings` evaluates it.
struct HostFacts {
  /// The underlay interface.
  struct Interface {
    var name: String
    /// The rtnetlink link kind; nil for a physical NIC.
    var kind: String?
    var mtu: Int = 1500
    var receiveQueues: Int = 1
    var transmitQueues: Int = 1
    var driver: String = ""
    /// Whether TX checksum offload is on.
    var leavesChecksums: Bool = false
    /// Whether the interface has only IPv6 addresses.
    var lacksIPv4: Bool = false
  }

  /// A TCP or UDP port.
  struct Port: Equatable, CustomStringConvertible {
    /// `tcp` or `udp`.
    let kind: String
    let number: UInt16

    var description: String { "\(kind.uppercased()) port \(number)" }
  }

  let configuration: Configuration
  var workerCount: Int = 1
  /// The kernel release, for display only, because distributions backport features.
  var release: String = ""
  /// Whether the kernel supports AF_XDP multi-buffer frames.
  var supportsMultiBuffer: Bool = false
  /// The underlay interface; nil if none is configured or it does not exist.
  var interface: Interface?
  /// The routes to peers and VTEPs that are configured by IP address.
  var routes: [(host: UnderlayAddress, route: SocketRoute?)] = []
  /// The host's nftables ruleset; nil if it cannot be read.
  var filter: ThirdPartyRuleset?
  /// Firewall rules that drop container DNS queries. Checked only if Weft's firewall is disabled.
  var dnsBlockers: [String] = []
  var isReversePathStrict: Bool = false
  /// The number of interfaces with a gateway route.
  var uplinkCount: Int = 1
  /// Unix time in seconds.
  var wallClock: Int = 0
  /// Whether the kernel reports the clock as synchronised; nil if that cannot be queried.
  var isClockSynchronised: Bool?
  /// Why the cipher library is unavailable, if it is.
  var cipherProblem: String?
  /// Whether AES-256-GCM is Weft's own code instead of a library's.
  var usesOwnAES: Bool = false
  /// Whether Weft's own AES-256-GCM is unused because it disagreed with libsodium.
  var hasOwnAESFailed: Bool = false
  /// Kernel tables that drop packets when full, each with its sysctl.
  var tables: [(name: String, count: Int, limit: Int, setting: String)] = []
}

extension HostFacts {
  /// Inspects the host, skipping anything that cannot be read.
  init(_ configuration: Configuration, workerCount: Int, wallClock: Int) {
    self.init(configuration: configuration, workerCount: workerCount, wallClock: wallClock)
    release = (try? Sysctl("kernel/osrelease").value()) ?? ""
    supportsMultiBuffer = UMEM.isMultiBufferSupported
    isClockSynchronised = KernelFeatureProbes.isClockSynchronised
    cipherProblem = CipherSuite.libraryProblem
    if !configuration.mesh.usesLibraryCiphers {
      (usesOwnAES, hasOwnAESFailed) = (CipherSuite.usesOwnAES, CipherSuite.hasOwnAESFailed)
    }
    try? checkNetwork()
    filter = try? ThirdPartyRuleset.read()
    if !configuration.firewall.isEnabled, let filter, let names = DNSOptions(configuration) {
      dnsBlockers = ThirdPartyFirewalls.blockers(
        to: FirewallRules.DNSListener(
          port: names.config.port, addresses: Set(names.config.addresses)), in: filter)
    }
    isReversePathStrict =
      ["all", interface?.name ?? "default"].compactMap {
        Self.number("net/ipv4/conf/\($0)/rp_filter")
      }.max() == 1
    let neighbours: String? = KernelFeatureProbes.lines(of: "/proc/net/stat/arp_cache").last?.first
    note(
      "neighbours", neighbours.flatMap { Int($0, radix: 16) }, "net/ipv4/neigh/default/gc_thresh3")
    note(
      "tracked connections", Self.number("net/netfilter/nf_conntrack_count"),
      "net/netfilter/nf_conntrack_max")
  }

  /// Whether some underlay traffic certainly uses IPv6.
  var usesIPv6: Bool {
    interface?.lacksIPv4 == true || configuration.mesh.listensOnIPv6Alone
      || routes.contains(where: \.host.isIPv6)
  }

  /// Whether some underlay traffic may use IPv4.
  var usesIPv4: Bool {
    routes.contains { !$0.host.isIPv6 }
      || interface?.lacksIPv4 != true && !configuration.mesh.listensOnIPv6Alone
  }

  /// The ports that peers connect or send to.
  var ports: [Port] {
    (configuration.hasMesh ? [Port(kind: "tcp", number: configuration.mesh.port)] : [])
      + configuration.udpPorts.sorted().map { Port(kind: "udp", number: $0) }
  }

  /// Reads an integer sysctl.
  static func number(_ path: String) -> Int? {
    (try? Sysctl(path).value()).flatMap { Int($0) }
  }

  private mutating func note(_ name: String, _ count: Int?, _ setting: String) {
    guard let count, let limit = Self.number(setting), limit > 0 else { return }
    tables.append((name, count, limit, setting.replacing("/", with: ".")))
  }

  private mutating func checkNetwork() throws(HostNetworkError) {
    var netlink = try NetlinkSocket()
    let peers: [UnderlayAddress] = configuration.mesh.peers.compactMap { UnderlayAddress($0.host) }
    for host in peers + configuration.vteps.map(\.address) {
      routes.append((host, try netlink.socketRoute(to: host)))
    }
    uplinkCount = Set(try netlink.routes().filter { $0.gateway != nil }.map(\.outInterface)).count
    guard let name = configuration.underlay.interface, let link = try netlink.link(named: name)
    else { return }
    let queues: QueueCounts = try ActiveQueueCountReader().counts(of: link)
    let offloads = try EthtoolOffloads()
    interface = Interface(
      name: link.name, kind: link.kind, mtu: link.mtu, receiveQueues: queues.receive,
      transmitQueues: queues.transmit, driver: (try? offloads.driver(link.name)) ?? "",
      leavesChecksums: (try? offloads.isTransmitChecksumOn(link.name)) ?? false,
      lacksIPv4: try netlink.underlayAddresses(of: link.index).first?.prefix.address.isIPv6 == true)
  }
}

extension Configuration.Mesh {
  fileprivate var listensOnIPv6Alone: Bool {
    self.listenAddress.isIPv6 && !self.listenAddress.isAny
  }
}

extension HostFacts.Port {
  /// Returns the inode of a socket bound to this port and address, from /proc/net; nil if the port
  /// is free.
  func socket(at address: UnderlayAddress) -> String? {
    let sockets: [[String]] = ["", "6"].flatMap {
      KernelFeatureProbes.lines(of: "/proc/net/\(kind)\($0)")
    }
    let taker: [String]? = sockets.first { fields in
      guard fields.count > 9, kind == "udp" || fields[3] == "0A",
        UInt16(fields[1].suffix(4), radix: 16) == number
      else { return false }
      // The address is printed as 32-bit words in host byte order.
      let digits: [Character] = Array(fields[1].dropLast(5))
      let bytes: [UInt8] = stride(from: 0, to: digits.count, by: 8).flatMap { start in
        let word: UInt32 = UInt32(String(digits[start...].prefix(8)), radix: 16) ?? 0
        return UnderlayAddress(IPv4Address(bits: UInt32(bigEndian: word))).bytes
      }
      guard let bound = UnderlayAddress(bytes: bytes) else { return false }
      return bound.isAny || address.isAny || bound == address
    }
    return taker?[9]
  }
}
