// SPDX-License-Identifier: Apache-2.0

// Suggested fixes for a blocking chain, in the syntax of the tool that manages it.
extension ThirdPartyRuleset.BlockingChain {
  /// The name of the firewall or chain, for use in messages.
  package var owner: String {
    if isFirewalld { return "firewalld" }
    if isUFW { return "ufw" }
    return table.isLegacy
      ? "the chain \(base) of legacy iptables" : "the chain \(table.family) \(table.name) \(base)"
  }

  /// The commands needed to activate the suggested rules.
  package var closingCommands: [String] { isFirewalld ? ["firewall-cmd --reload"] : [] }

  private var isFirewalld: Bool { table.name == "firewalld" }

  private var isUFW: Bool {
    table.chains["ufw-user-input"] != nil && droppingChain?.hasPrefix("ufw-") != false
  }

  /// The `iptables -I` command prefix, or nil if iptables does not manage the table.
  private var iptables: String? {
    let isTheirs = ["filter", "mangle", "raw", "security"].contains(table.name)
    guard ["ip", "ip6"].contains(table.family), isTheirs, base == base.uppercased() else {
      return nil
    }
    return "\(table.family)tables\(table.isLegacy ? "-legacy" : "")"
      + "\(table.name == "filter" ? "" : " -t \(table.name)") -I \(base)"
  }

  private var nft: String { "nft insert rule \(table.family) \(table.name) \(base)" }

  /// Returns the command that allows a port on all interfaces.
  package func opening(port: UInt16, isUDP: Bool, isOutbound: Bool) -> String {
    let transport = isUDP ? "udp" : "tcp"
    if isFirewalld, !isOutbound {
      return "firewall-cmd --permanent --add-port=\(port)/\(transport)"
    }
    if isUFW { return "ufw prepend allow \(isOutbound ? "out " : "")\(port)/\(transport)" }
    return iptables.map { "\($0) -p \(transport) --dport \(port) -j ACCEPT" }
      ?? "\(nft) \(transport) dport \(port) accept"
  }

  /// Returns the commands that allow container traffic like `packet`.
  func opening(for packet: SimulatedPacket) -> [String] {
    let overlay = FirewallRules.interface
    let interface = packet.direction == .input ? packet.input ?? overlay : overlay
    if isFirewalld, packet.direction != .output {
      return ["firewall-cmd --permanent --zone=trusted --change-interface=\(interface)"]
    }
    if packet.direction == .input, let port = packet.port {
      if isUFW { return ["ufw prepend allow in on \(interface) to any port \(port)"] }
      return ["udp", "tcp"].map { transport in
        iptables.map { "\($0) -i \(interface) -p \(transport) --dport \(port) -j ACCEPT" }
          ?? "\(nft) iifname \(interface) \(transport) dport \(port) accept"
      }
    }
    // Replies need the opposite direction too, but only the forward hook knows both interfaces.
    let hook = table.bases.first { $0.name == base }?.hook
    let sides = hook == "forward" ? ["in", "out"] : hook == "prerouting" ? ["in"] : ["out"]
    return sides.map { side in
      if isUFW {
        return "ufw \(hook == "forward" ? "route " : "")prepend allow \(side) on \(overlay)"
      }
      return iptables.map { "\($0) -\(side.prefix(1)) \(overlay) -j ACCEPT" }
        ?? "\(nft) \(side.prefix(1))ifname \(overlay) accept"
    }
  }
}
