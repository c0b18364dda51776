// SPDX-License-Identifier: Apache-2.0

// What to tell people about an obstacle, in the words of the program that they keep the chain with.
extension Ruleset.BlockingChain {
  /// Who drops, as the subject of a sentence.
  package var owner: String {
    if isFirewalld { return "firewalld" }
    if isUFW { return "ufw" }
    return table.isLegacy
      ? "the chain \(base) of legacy iptables" : "the chain \(table.family) \(table.name) \(base)"
  }

  /// What makes firewalld's commands hold; nothing for others.
  package var closingCommands: [String] { isFirewalld ? ["firewall-cmd --reload"] : [] }

  private var isFirewalld: Bool { table.name == "firewalld" }

  private var isUFW: Bool {
    table.chains["ufw-user-input"] != nil && culprit?.hasPrefix("ufw-") != false
  }

  /// The start of a command that puts a rule first; nil unless the table is one of iptables.
  private var iptables: String? {
    let isTheirs = ["filter", "mangle", "raw", "security"].contains(table.name)
    guard ["ip", "ip6"].contains(table.family), isTheirs, base == base.uppercased() else {
      return nil
    }
    return "\(table.family)tables\(table.isLegacy ? "-legacy" : "")"
      + "\(table.name == "filter" ? "" : " -t \(table.name)") -I \(base)"
  }

  private var nft: String { "nft insert rule \(table.family) \(table.name) \(base)" }

  /// The command that lets packets to a port pass, by whichever interface.
  package func opening(port: UInt16, isUDP: Bool, isOutbound: Bool) -> String {
    let transport = isUDP ? "udp" : "tcp"
    if isFirewalld, !isOutbound {
      return "firewall-cmd --permanent --add-port=\(port)/\(transport)"
    }
    if isUFW { return "ufw prepend allow \(isOutbound ? "out " : "")\(port)/\(transport)" }
    return iptables.map { "\($0) -p \(transport) --dport \(port) -j ACCEPT" }
      ?? "\(nft) \(transport) dport \(port) accept"
  }

  /// The commands that let a packet of containers pass, and its like.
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
    // Answers come back by the other side, which a chain before or after routing does not know.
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
