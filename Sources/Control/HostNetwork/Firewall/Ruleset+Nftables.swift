// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Inet
internal import Reports

// Reads tables of nftables, those of iptables-nft among them, from libnftables-json(5).
extension Ruleset {
  /// Those of the calling thread's network namespace, of nftables and of legacy iptables.
  package static func read() throws(HostNetworkError) -> Ruleset {
    var ruleset = try nftables()
    ruleset.tables += Table.legacy()
    return ruleset
  }

  /// Bytes of JSON that are decoded of one table at most; block lists have far more.
  private static var listingLengthMax: Int { 4 << 20 }

  /// Those of nftables alone.
  static func nftables() throws(HostNetworkError) -> Ruleset {
    try Ruleset(flags: tableFlags(), extensions: XtablesMatch.conditions) {
      (subject) throws(HostNetworkError) in
      try Netfilter.run("list \(subject)")
    }
  }

  /// The flags of tables, by family and name; libnftables 1.0.6 cannot list a table that has one.
  private static func tableFlags() throws(HostNetworkError) -> [String: UInt64] {
    let call = "NFT_MSG_GETTABLE"
    var netlink = try NetlinkSocket(family: .netfilter)
    var flags: [String: UInt64] = [:]
    for (family, number) in [("inet", 1 as UInt8), ("ip", 2), ("ip6", 10)] {
      let message = NetlinkMessage(type: 0xa01, header: NetfilterHeader(family: number))
      let tables = try netlink.dump(message, call: call) { (reply) throws(HostNetworkError) in
        try reply.attributes(after: NetfilterHeader.self, call: call)
      }
      for table in tables {
        flags["\(family) \(table[type: 1]?.text ?? "")"] = table[type: 2]?.bigEndian
      }
    }
    return flags
  }

  /// Reads the tables that have a say about IP, except for ours.
  ///
  /// - `flags`: those of tables, by family and name; the lowest says that one is dormant.
  /// - `extensions`: what the matches of iptables ask in a table, by the handles of rules; the name
  ///   of one of ip6tables comes behind `ip6 `.
  /// - `list`: the JSON of `nft list`.
  init(
    flags: [String: UInt64] = [:],
    extensions: (String) throws(HostNetworkError) -> [UInt64: [ChainRule.Condition]],
    list: (String) throws(HostNetworkError) -> String
  ) throws(HostNetworkError) {
    func entries(_ subject: String) throws(HostNetworkError) -> [JSONValue] {
      let text = try list(subject)
      guard
        text.utf8.count <= Self.listingLengthMax || subject.hasSuffix(" ip filter")
          || subject.hasSuffix(" ip6 filter")
      else {
        throw .malformedReply(call: "nft list \(subject)", reason: "too long")
      }
      guard let all = try? JSONForm.decode(JSONValue.self, from: Data(text.utf8)) else {
        throw .malformedReply(call: "nft list \(subject)", reason: "not the JSON of libnftables")
      }
      return all["nftables"].elements
    }
    let chains = try entries("chains").map { $0["chain"] }
    for chain in chains {
      guard let family = chain["family"].string, ["ip", "ip6", "inet"].contains(family),
        let table = chain["table"].string, table != "weft" || family == "inet",
        let name = chain["name"].string, let hook = chain["hook"].string,
        chain["type"].string != "nat", flags["\(family) \(table)", default: 0] & 1 == 0
      else { continue }
      let place = tables.firstIndex { $0.family == family && $0.name == table } ?? tables.count
      if place == tables.count { tables.append(Table(family: family, name: table)) }
      tables[place].bases.append(
        Base(name: name, hook: hook, drops: chain["policy"].string == "drop"))
    }
    for (place, table) in tables.enumerated() {
      let title = "\(table.family) \(table.name)"
      let own = chains.filter {
        $0["family"].string == table.family && $0["table"].string == table.name
      }
      let subjects =
        flags[title, default: 0] == 0
        ? ["table \(title)"] : own.map { "chain \(title) \($0["name"].string ?? "")" }
      var all: [JSONValue] = []
      do throws(HostNetworkError) {
        for subject in subjects { all += try entries(subject) }
      } catch {
        // That one gets rules of ours; of others nothing is said if they cannot be read.
        guard title != "ip filter", title != "ip6 filter" else { throw error }
        tables[place].bases = []
        continue
      }
      let reader = RuleReader(
        all,
        extensions: table.family == "inet"
          ? [:] : try extensions(table.family == "ip" ? table.name : title))
      for entry in all {
        if let name = entry["chain"]["name"].string {
          tables[place].chains[name, default: []] += []
        }
        guard let chain = entry["rule"]["chain"].string else { continue }
        tables[place].chains[chain, default: []] += reader.rules(entry["rule"])
      }
    }
  }
}

/// Makes `ChainRule`s of the rules of one table.
private struct RuleReader {
  private static let words: [String: ChainRule.Word] = [
    "meta iif": .input, "meta iifname": .input, "meta oif": .output, "meta oifname": .output,
    "meta l4proto": .transport, "ip protocol": .transport, "ip6 nexthdr": .transport,
    "meta nfproto": .family,
    "ct state": .state, "ct status": .status, "fib daddr type": .destinationType,
  ]
  private static let numbers: [String: ChainRule.Number] = [
    "tcp dport": .port, "udp dport": .port, "th dport": .port, "ip saddr": .source,
    "ip daddr": .destination,
  ]

  private let extensions: [UInt64: [ChainRule.Condition]]
  /// The elements of sets and maps, by `@` and their names.
  private var named: [String: [JSONValue]] = [:]

  init(_ entries: [JSONValue], extensions: [UInt64: [ChainRule.Condition]]) {
    self.extensions = extensions
    for set in entries.flatMap({ [$0["set"], $0["map"]] }) {
      if let name = set["name"].string { named["@\(name)"] = set["elem"].elements }
    }
  }

  /// One, or for a map of verdicts one for each element.
  func rules(_ listed: JSONValue) -> [ChainRule] {
    var rule = ChainRule(comment: listed["comment"].string)
    if case .integer(let handle) = listed["handle"] { rule.handle = UInt64(clamping: handle) }
    rule.conditions = extensions[rule.handle] ?? []
    for statement in listed["expr"].elements {
      guard case .object(let members) = statement, let (verb, value) = members.first else {
        continue
      }
      switch verb {
      case "counter", "log", "mangle": break
      case "match":
        rule.conditions += conditions(value["left"], value["op"].string, value["right"])
      case "xt" where value["type"].string == "target":
        rule.action = ChainRule.Action(target: value["name"].string ?? "")
      case "xt": if extensions[rule.handle] == nil { rule.conditions.append(.unknown) }
      case "vmap":
        return elements(of: value["data"]).map { pair in
          var one = rule
          one.conditions += conditions(value["key"], "==", pair.elements.first ?? .null)
          one.action = pair.elements.last.flatMap(Self.action) ?? .unknown
          return one
        }
      default:
        guard let action = Self.action(statement) else {
          rule.conditions.append(.unknown)
          continue
        }
        rule.action = action
      }
    }
    return [rule]
  }

  private static func action(_ statement: JSONValue) -> ChainRule.Action? {
    guard case .object(let members) = statement, let (verb, value) = members.first else {
      return nil
    }
    return switch verb {
    case "accept": .accept
    case "drop", "reject": .refuse
    case "return": .return
    case "continue": .next
    case "jump": value["target"].string.map { .jump($0) }
    case "goto": value["target"].string.map { .goto($0) }
    case "queue": .unknown
    default: nil
    }
  }

  private func conditions(
    _ left: JSONValue, _ sign: String?, _ right: JSONValue
  ) -> [ChainRule.Condition] {
    // To ask for a header's field is to ask for the header.
    let header = left["payload"]["protocol"].string ?? "ip"
    let implied: [ChainRule.Condition] =
      ["ip", "th", "ether"].contains(header)
      ? [] : [header == "ip6" ? .word(.family, ["ipv6"]) : .word(.transport, [header])]
    guard let sign, ["==", "in", "!="].contains(sign) else { return implied + [.unknown] }
    let (subject, values) = (Self.subject(left), elements(of: right))
    let names = values.compactMap(\.string).filter { !$0.hasPrefix("@") }
    if let word = Self.words[subject], names.count == values.count {
      return (header == "ip6" ? implied : []) + [.word(word, names, isNegated: sign == "!=")]
    }
    let ranges = values.compactMap(Self.range)
    guard let number = Self.numbers[subject], ranges.count == values.count else {
      return implied + [.unknown]
    }
    return implied + [.number(number, ranges, isNegated: sign == "!=")]
  }

  /// What is compared, in the words of nft(8).
  private static func subject(_ left: JSONValue) -> String {
    if let key = left["meta"]["key"].string { return "meta \(key)" }
    if let key = left["ct"]["key"].string { return "ct \(key)" }
    if left["fib"]["flags"] == .list([.text("daddr")]), left["fib"]["result"] == .text("type") {
      return "fib daddr type"
    }
    return ["protocol", "field"].compactMap { left["payload"][$0].string }.joined(separator: " ")
  }

  private func elements(of value: JSONValue) -> [JSONValue] {
    if case .list(let items) = value { return items }
    if value["set"] != .null { return elements(of: value["set"]) }
    return value.string.flatMap { named[$0] } ?? [value]
  }

  private static func range(_ value: JSONValue) -> ClosedRange<UInt32>? {
    func number(_ value: JSONValue?) -> UInt32? {
      if case .integer(let number)? = value { return UInt32(exactly: number) }
      return value?.string.flatMap { IPv4Address($0) }?.bits
    }
    if let one = number(value) { return one...one }
    if let start = number(value["prefix"]["addr"]), let length = number(value["prefix"]["len"]) {
      return IPv4Prefix(IPv4Address(bits: start), clamping: UInt8(clamping: length)).numbers
    }
    let ends = value["range"].elements
    guard let low = number(ends.first), let high = number(ends.last), low <= high else {
      return nil
    }
    return low...high
  }
}
