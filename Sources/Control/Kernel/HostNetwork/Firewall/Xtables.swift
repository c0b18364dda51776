// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// An iptables match extension (`-m NAME`).
///
/// The data layout is that of linux/netfilter/xt_NAME.h, for both nft and legacy iptables.
struct XtablesMatch {
  let name: String
  let revision: Int
  /// The match's options, as the kernel's `xt_…` structure.
  let bytes: ArraySlice<UInt8>

  var conditions: [ChainRule.Condition] {
    switch (name, revision) {
    case ("comment", _): []
    case ("state", 0): [.word(.state, bytes.number(at: 0, size: 4) & 8 != 0 ? ["new"] : [])]
    case ("conntrack", 2...3): [tracking]
    case ("addrtype", 1): [addressType]
    case ("multiport", 1): [ports]
    case ("tcp", 0): portRanges(inversions: bytes.number(at: 11, size: 1)) + tcpFlags
    case ("udp", 0): portRanges(inversions: bytes.number(at: 8, size: 1))
    default: [.unknown]
    }
  }

  /// Decodes `--ctstate` or its alias `--state`. Other conntrack options are unknown conditions.
  private var tracking: ChainRule.Condition {
    let (asked, states) = (bytes.number(at: 146, size: 2), bytes.number(at: 150, size: 2))
    guard asked & ~0x2000 == 1 else { return .unknown }
    let isNegated = bytes.number(at: 148, size: 2) & 1 != 0
    if states & 8 != 0 { return .word(.state, ["new"], isNegated: isNegated) }
    return .word(.status, states & 0x80 != 0 ? ["dnat"] : [], isNegated: isNegated)
  }

  /// Decodes `--dst-type`. Other addrtype options are unknown conditions.
  private var addressType: ChainRule.Condition {
    let (types, flags) = (bytes.number(at: 2, size: 2), bytes.number(at: 4, size: 4))
    guard bytes.number(at: 0, size: 2) == 0, flags & ~2 == 0 else { return .unknown }
    let names = (types & 2 != 0 ? ["unicast"] : []) + (types & 4 != 0 ? ["local"] : [])
    return .word(.destinationType, names, isNegated: flags != 0)
  }

  /// `--dports`: up to 15 numbers, each with a flag that makes it the start of a range.
  private var ports: ChainRule.Condition {
    guard bytes.number(at: 0, size: 1) == 1 else { return .unknown }
    let ranges = (0..<min(15, Int(bytes.number(at: 1, size: 1)))).map { place in
      let low = bytes.number(at: 2 + 2 * place, size: 2)
      let isRange = bytes.number(at: 32 + place, size: 1) != 0
      return low...max(low, isRange ? bytes.number(at: 4 + 2 * place, size: 2) : low)
    }
    return .number(.port, ranges, isNegated: bytes.number(at: 47, size: 1) != 0)
  }

  /// Decodes `--sport` and `--dport`, which default to all ports.
  private func portRanges(inversions: UInt32) -> [ChainRule.Condition] {
    let (low, high) = (bytes.number(at: 4, size: 2), bytes.number(at: 6, size: 2))
    let namesSource = bytes.number(at: 0, size: 2) > 0 || bytes.number(at: 2, size: 2) < 0xffff
    let destination = ChainRule.Condition.number(
      .port, [low...max(low, high)], isNegated: inversions & 2 != 0)
    return (namesSource ? [.unknown] : []) + (low == 0 && high == 0xffff ? [] : [destination])
  }

  /// Evaluates `--tcp-flags` for an initial segment, which has only SYN set.
  private var tcpFlags: [ChainRule.Condition] {
    let fits = bytes.number(at: 9, size: 1) & 2 == bytes.number(at: 10, size: 1)
    return fits != (bytes.number(at: 11, size: 1) & 4 != 0) ? [] : [.word(.state, [])]
  }
}

extension ChainRule.Action {
  /// Maps an iptables target extension (`-j NAME`) to its action.
  init(target name: String) {
    self = name == "REJECT" ? .refuse : ["NFQUEUE", "SYNPROXY"].contains(name) ? .unknown : .next
  }
}

// Parses legacy iptables (linux/netfilter_ipv4/ip_tables.h). A table is one array of rules, with
// chains and jump targets given as byte offsets.
extension ThirdPartyRuleset.Table {
  static let hooks: [String] = ["prerouting", "input", "forward", "output", "postrouting"]
  /// The sizes of `ipt_entry` and of a match or target header.
  private static let headerLengths: (rule: Int, part: Int) = (112, 32)

  /// Reads the loaded tables except `nat`. Querying any other table would load its module.
  static func legacy() -> [ThirdPartyRuleset.Table] {
    KernelFeatureProbes.lines(of: "/proc/thread-self/net/ip_tables_names").joined().sorted()
      .filter { $0 != "nat" }.compactMap { name in
        Netfilter.legacyTable(name).map { Self(legacy: name, $0.rules[...], starts: $0.starts) }
      }
  }

  /// `starts` maps each hook number to the offset of its chain.
  private init(legacy name: String, _ bytes: ArraySlice<UInt8>, starts: [Int: Int]) {
    self.init(family: "ip", name: name, isLegacy: true)
    var entries: [(offset: Int, bytes: ArraySlice<UInt8>)] = []
    var names: [Int: String] = [:]
    for (hook, offset) in starts { names[offset] = Self.hooks[hook].uppercased() }
    var offset = 0
    while case let length = Int(bytes.number(at: offset + 90, size: 2)), length > 0 {
      let entry = bytes.dropFirst(offset).prefix(length)
      let target = entry.dropFirst(Int(entry.number(at: 88, size: 2)))
      // An ERROR entry names the user-defined chain that follows.
      if target.text(at: 2) == "ERROR" {
        names[offset + length] = target.text(at: Self.headerLengths.part)
      } else {
        entries.append((offset, entry))
      }
      offset += length
    }
    var chain = ""
    for (offset, entry) in entries {
      chain = names[offset] ?? chain
      chains[chain, default: []].append(Self.rule(entry, chainsAt: names))
    }
    for hook in starts.keys.sorted().map({ Self.hooks[$0] }) {
      // A policy is its chain's last rule.
      let drops = chains[hook.uppercased()]?.popLast()?.action == .refuse
      bases.append(ThirdPartyRuleset.BaseChain(name: hook.uppercased(), hook: hook, drops: drops))
    }
  }

  private static func rule(_ entry: ArraySlice<UInt8>, chainsAt names: [Int: String]) -> ChainRule {
    var rule = ChainRule(conditions: headerConditions(entry))
    let end = Int(entry.number(at: 88, size: 2))
    var rest = entry.prefix(end).dropFirst(headerLengths.rule)
    while case let length = Int(rest.number(at: 0, size: 2)), length > 0 {
      rule.conditions +=
        XtablesMatch(
          name: rest.text(at: 2), revision: Int(rest.number(at: 31, size: 1)),
          bytes: rest.prefix(length).dropFirst(headerLengths.part)
        ).conditions
      rest = rest.dropFirst(length)
    }
    let target = entry.text(at: end + 2)
    let verdict = Int(Int32(bitPattern: entry.number(at: end + headerLengths.part, size: 4)))
    let isGoto = entry.number(at: 82, size: 1) & 2 != 0
    rule.action =
      switch verdict {
      case _ where !target.isEmpty: ChainRule.Action(target: target)
      case -1: .refuse
      case -2: .accept
      case -5: .return
      default: names[verdict].map { isGoto ? .goto($0) : .jump($0) } ?? .next
      }
    return rule
  }

  /// Decodes the address, interface and protocol matches in `ipt_ip`.
  private static func headerConditions(_ entry: ArraySlice<UInt8>) -> [ChainRule.Condition] {
    func isNegated(_ bit: UInt32) -> Bool { entry.number(at: 83, size: 1) & bit != 0 }
    var all: [ChainRule.Condition] = entry.number(at: 82, size: 1) & 1 != 0 ? [.unknown] : []
    for (number, offset, bit) in [
      (ChainRule.NumericField.source, 0, 8 as UInt32), (.destination, 4, 16),
    ] {
      let mask = entry.number(at: offset + 8, size: 4).bigEndian
      let start = entry.number(at: offset, size: 4).bigEndian & mask
      if mask != 0 {
        all.append(.number(number, [start...start | ~mask], isNegated: isNegated(bit)))
      }
    }
    for (word, offset, bit) in [(ChainRule.StringField.input, 16, 1 as UInt32), (.output, 32, 2)] {
      let name = entry.text(at: offset)
      let pattern = name.hasSuffix("+") ? name.dropLast() + "*" : name[...]
      if !name.isEmpty { all.append(.word(word, [String(pattern)], isNegated: isNegated(bit))) }
    }
    let transport = Int(entry.number(at: 80, size: 2))
    let transports = transport == IPPROTO_TCP ? ["tcp"] : transport == IPPROTO_UDP ? ["udp"] : []
    return all + (transport == 0 ? [] : [.word(.transport, transports, isNegated: isNegated(64))])
  }
}
