// SPDX-License-Identifier: Apache-2.0

internal import Config
internal import HostAPI
internal import HostNetwork
internal import Inet

extension HostFacts {
  /// The start of 2025 in Unix time. An earlier clock was never set.
  private static let wallClockMin: Int = 1_735_689_600

  /// The results of all checks on these facts.
  var findings: [HostCheckResult] {
    let card: [HostCheckResult] = interface.map { [queues(of: $0), offloads(of: $0)] } ?? []
    return ciphers
      + Array([[kernel, way], card, paths, firewall, [reversePath, clock], limits].joined())
  }

  private var ciphers: [HostCheckResult] {
    guard configuration.mesh.isEncrypted else { return [] }
    if configuration.mesh.usesLibraryCiphers, cipherProblem == nil {
      return [
        HostCheckResult(.configuration, .ok, "mesh.library_ciphers selects the libraries' ciphers")
      ]
    }
    if usesOwnAES {
      return [HostCheckResult(.configuration, .ok, "Weft's own AES-256-GCM agrees with libsodium")]
    }
    if hasOwnAESFailed {
      return [
        HostCheckResult(
          .configuration, .problem,
          "Weft's own AES-256-GCM disagrees with libsodium on this CPU, so a library is used",
          advice: "report this with 'weft bugreport', and set mesh.library_ciphers = true")
      ]
    }
    guard let cipherProblem else { return [] }
    return [
      HostCheckResult(
        .configuration, .problem,
        "\(cipherProblem): there is no aes256gcm and no ESP, and encryption is slower",
        advice: "install one of those, or a newer Weft")
    ]
  }

  private var usesSockets: Bool {
    // Overlay traffic does not pass through the tap device.
    if configuration.underlay.mode.isTapped { return false }
    guard let interface, configuration.underlay.mode != .socket else { return true }
    // Mirrors `UnderlayModeSelector`: tc supports stacked devices, and XDP does not.
    let stacked: [String?] = configuration.datapath == .engine ? [] : ["bridge", "bond", "vlan"]
    return configuration.underlay.mode != .xdp
      && !([nil, "veth"] + stacked).contains(interface.kind)
  }

  /// Whether the underlay uses AF_XDP, which depends on queue and offload settings.
  private var usesXDP: Bool {
    guard !usesSockets, !configuration.underlay.mode.isTapped else { return false }
    return configuration.datapath == .engine || configuration.underlay.mode == .xdp
  }

  private var kernel: HostCheckResult {
    if !supportsMultiBuffer, interface?.mtu ?? 0 > 3500 {
      return HostCheckResult(
        .kernel, .note, "Linux \(release) gives containers no jumbo frames",
        advice: "upgrade to Linux 6.6 or newer")
    }
    return HostCheckResult(.kernel, .ok, "Linux \(release)")
  }

  private var way: HostCheckResult {
    if let socket = configuration.underlay.memif {
      return HostCheckResult(.interface, .ok, "memif at \(socket)")
    }
    if !configuration.underlay.dpdk.isEmpty {
      let names: String = configuration.underlay.dpdk.map(\.name).joined(separator: " and ")
      return HostCheckResult(.interface, .ok, "\(names) by DPDK")
    }
    if let interface, !usesSockets || configuration.underlay.mode == .socket {
      return HostCheckResult(.interface, .ok, "\(interface.name), driver \(interface.driver)")
    }
    if interface == nil, let name = configuration.underlay.interface {
      return HostCheckResult(
        .interface, .note, "this host has no interface \(name)",
        advice: "correct underlay.interface; `ip link` lists the interfaces")
    }
    let reason: String =
      interface.map { "\($0.name) is a \($0.kind ?? "")" } ?? "underlay.interface is not set"
    return HostCheckResult(
      .interface, .note, "\(reason), so kernel sockets are used",
      advice: "set underlay.interface to a NIC, which is faster for small frames")
  }

  private func queues(of card: Interface) -> HostCheckResult {
    let text: String =
      "\(card.receiveQueues) RX and \(card.transmitQueues) TX; workers: \(workerCount)"
    guard usesXDP, card.transmitQueues < card.receiveQueues || card.receiveQueues < workerCount
    else { return HostCheckResult(.queues, .ok, text) }
    return HostCheckResult(
      .queues, .note, "\(text), which have to hand frames to each other",
      advice: "configure \(workerCount) of each with `ethtool -L \(card.name)`")
  }

  private func offloads(of card: Interface) -> HostCheckResult {
    if card.kind == "veth", card.leavesChecksums, usesXDP || usesSockets {
      return HostCheckResult(
        .offloads, .note, "\(card.name) is a veth with TX checksum offload",
        advice: "if ping works and TCP does not, run on all hosts: ethtool -K \(card.name) tx off")
    }
    if card.driver == "virtio_net", usesXDP {
      return HostCheckResult(
        .offloads, .note, "XDP disables receive coalescing on \(card.name) for the host's own TCP",
        advice: "if that matters more than the overlay, set underlay.mode = \"socket\"")
    }
    return HostCheckResult(.offloads, .ok, "no conflicting offloads on \(card.name)")
  }

  private var paths: [HostCheckResult] {
    let overhead: Int = (configuration.mesh.isEncrypted ? 84 : 50) + (usesIPv6 ? 20 : 0)
    let needed: Int = configuration.overlay.mtu.map { $0 + overhead } ?? interface?.mtu ?? 1500
    var ways: [(name: String, mtu: Int)] = interface.map { [($0.name, $0.mtu)] } ?? []
    var found: [HostCheckResult] = []
    for (host, route) in routes {
      if let route {
        ways.append(("the route to \(host)", route.mtu))
      } else {
        found.append(
          HostCheckResult(
            .mtu, .note, "no route leads to \(host)",
            advice: "add a route, or correct the configuration")
        )
      }
    }
    guard let least = ways.min(by: { $0.mtu < $1.mtu }) else { return found }
    let text: String = "\(least.name) carries \(least.mtu) bytes"
    guard least.mtu < needed else { return found + [HostCheckResult(.mtu, .ok, text)] }
    return found + [
      HostCheckResult(
        .mtu, .note, "\(text), and containers' packets need up to \(needed)",
        advice: "set overlay.mtu = \((least.mtu - overhead) & ~3) on all hosts")
    ]
  }

  private var firewall: [HostCheckResult] {
    guard let filter else {
      let list: String = ports.map(\.description).joined(separator: ", ")
      return [
        HostCheckResult(
          .firewall, .note, "nftables rules were not checked",
          advice: "check that they accept \(list)")
      ]
    }
    let found: [HostCheckResult] =
      [.input, .output].flatMap { way in
        ports.flatMap { port in
          (usesIPv4 ? closings(of: port, way, by: filter) : [])
            + (usesIPv6 ? closings(of: port, way, by: filter, overIPv6: true) : [])
        }
      }
      + dnsBlockers.map { HostCheckResult(.firewall, .problem, $0) }
    return found.isEmpty
      ? [HostCheckResult(.firewall, .ok, "no local rule blocks Weft's ports")] : found
  }

  /// Reports the firewall chains that block a port in one direction.
  private func closings(
    of port: Port, _ direction: SimulatedPacket.Direction, by filter: ThirdPartyRuleset,
    overIPv6: Bool = false
  ) -> [HostCheckResult] {
    let (isUDP, isOutbound) = (port.kind == "udp", direction == .output)
    func blockers(with host: IPv4Address?) -> [ThirdPartyRuleset.BlockingChain] {
      var packet = SimulatedPacket(direction, by: interface?.name, isUDP: isUDP, port: port.number)
      let other: IPv4Prefix? = host.map { IPv4Prefix($0, clamping: 32) }
      packet.isIPv6 = overIPv6
      if isOutbound { packet.destination = other } else { packet.source = other }
      return filter.blockers(to: packet)
    }
    // Address-specific accept rules suffice if they cover all configured peers.
    let hosts: [IPv4Address] = overIPv6 ? [] : routes.compactMap(\.host.ipv4)
    let isOpenToAll: Bool = !hosts.isEmpty && hosts.allSatisfy { blockers(with: $0).isEmpty }
    return blockers(with: nil).filter { $0.isCertain || !isOpenToAll }.map { blocker in
      // Unless sockets are used, UDP bypasses netfilter, except for fragments.
      let bites: Bool = blocker.isCertain && (!isUDP || usesSockets)
      let commands: [String] =
        [blocker.opening(port: port.number, isUDP: isUDP, isOutbound: isOutbound)]
        + blocker.closingCommands
      return HostCheckResult(
        .firewall, bites ? .problem : .note,
        "\(blocker.owner) \(blocker.isCertain ? "drops" : "may drop") what"
          + " \(isOutbound ? "is sent" : "comes") to \(port)\(overIPv6 ? " over IPv6" : "")",
        advice: "run: \(commands.joined(separator: " && "))")
    }
  }

  private var reversePath: HostCheckResult {
    guard isReversePathStrict else { return HostCheckResult(.reversePath, .ok, "not strict") }
    let ways: Set<String> = Set(routes.compactMap(\.route?.interface) + [interface?.name ?? "lo"])
    guard uplinkCount > 1 || ways.subtracting(["lo"]).count > 1 else {
      return HostCheckResult(.reversePath, .ok, "strict, with a single path to other hosts")
    }
    return HostCheckResult(
      .reversePath, .note, "strict: asymmetrically routed packets from peers are dropped",
      advice: "run: sysctl net.ipv4.conf.all.rp_filter=2")
  }

  private var clock: HostCheckResult {
    let advice: String = "run: timedatectl set-ntp true"
    guard wallClock >= Self.wallClockMin else {
      return HostCheckResult(
        .clock, .problem, "the clock is years behind, and DNS records are timestamped with it",
        advice: advice)
    }
    guard isClockSynchronised == false else {
      return HostCheckResult(.clock, .ok, isClockSynchronised == nil ? "set" : "synchronised")
    }
    return HostCheckResult(
      .clock, .note, "not synchronised; Weave Net routers reject peers with a large clock skew",
      advice: advice)
  }

  private var limits: [HostCheckResult] {
    tables.map { name, count, limit, setting in
      guard count >= limit - limit / 10 else {
        return HostCheckResult(.limits, .ok, "\(count) of \(limit) \(name)")
      }
      return HostCheckResult(
        .limits, .problem, "the kernel's table of \(limit) \(name) is nearly full",
        advice: "run: sysctl \(setting)=\(limit * 4)")
    }
  }
}
