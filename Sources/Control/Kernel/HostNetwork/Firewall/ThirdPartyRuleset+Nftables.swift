// SPDX-License-Identifier: Apache-2.0

internal import Nftables

// Reads other programs' tables, including those of iptables-nft, from netlink dumps. Unknown
// attributes and annotations are ignored, and an unknown expression is an unknown condition.
// Numbers are those of linux/netfilter/nf_tables.h.
extension ThirdPartyRuleset {
  fileprivate typealias Dump = (NftablesQuery) throws(HostNetworkError) -> [NftablesObject]

  /// The read limit for one table's rules in bytes. Block lists can be far larger.
  private static let rulesLengthMax: Int = 4 << 20

  /// Reads the nftables and legacy iptables rules of the calling thread's network namespace.
  package static func read() throws(HostNetworkError) -> ThirdPartyRuleset {
    var ruleset = try nftables()
    ruleset.tables += Table.legacy()
    return ruleset
  }

  /// Reads only the nftables rules.
  static func nftables() throws(HostNetworkError) -> ThirdPartyRuleset {
    func name(of index: InterfaceIndex) -> String? {
      guard var netlink = try? NetlinkSocket() else { return nil }
      return try? netlink.link(at: index)?.name
    }
    return try ThirdPartyRuleset(interfaceName: name) { (query) throws(HostNetworkError) in
      var netlink = try NetlinkSocket(family: .netfilter)
      return try netlink.dump(query) { $0 }
    }
  }

  /// Reads recorded dumps, or the messages of a batch.
  package init(messages: [NetlinkReply]) throws(HostNetworkError) {
    func dump(_ query: NftablesQuery) throws(HostNetworkError) -> [NftablesObject] {
      try messages.map(query.object).compactMap(\.self)
    }
    try self.init(interfaceName: { _ in nil }, dump: dump)
  }

  /// Reads the tables that filter IP, except for Weft's.
  private init(
    interfaceName: @escaping (InterfaceIndex) -> String?, dump: @escaping Dump
  ) throws(HostNetworkError) {
    let chains = Dictionary(grouping: try dump(NftablesQuery(kind: .chain)), by: \.table)
    for object in try dump(NftablesQuery(kind: .table)) {
      let id: NFTTable = object.table
      let isDormant: Bool = object.attributes.number(2) & 1 != 0
      let isOwn: Bool = id == HostRules.table || id.name == "weft" && id.family != .inet
      guard !isDormant, id.family != .bridge, !isOwn else { continue }
      if id == PublishedPortTable.table { continue }
      var table = Table(family: id.family.name, name: id.name)
      table.bases = chains[id, default: []].compactMap(BaseChain.init(chain:))
      guard !table.bases.isEmpty else { continue }
      for chain in chains[id, default: []] { table.chains[chain[type: 3]?.text ?? ""] = [] }
      // Weft adds rules to iptables' filter table. Any other is skipped if it cannot be read.
      let isShared: Bool = id.name == "filter" && id.family != .inet
      let lengthMax: Int = isShared ? .max : Self.rulesLengthMax
      do throws(HostNetworkError) {
        var reader = try NftablesRuleDecoder(id, interfaceName: interfaceName, dump: dump)
        for rule in try dump(NftablesQuery(kind: .rule, table: id, lengthMax: lengthMax)) {
          table.chains[rule[type: 2]?.text ?? "", default: []] += reader.rules(of: rule)
        }
        tables.append(table)
      } catch {
        if isShared { throw error }
      }
    }
  }
}

extension ChainRule {
  /// Reads one chain of any table. Conditions on sets are unknown.
  static func read(chain: String, of table: NFTTable) throws(HostNetworkError) -> [ChainRule] {
    var netlink = try NetlinkSocket(family: .netfilter)
    var decoder = try NftablesRuleDecoder(table, interfaceName: { _ in nil }, dump: { _ in [] })
    let query = NftablesQuery(kind: .rule, table: table, parent: chain)
    return try netlink.dump(query) { $0 }.flatMap { decoder.rules(of: $0) }
  }
}

extension ThirdPartyRuleset.BaseChain {
  fileprivate init?(chain: NftablesObject) {
    guard let hook = chain[type: 4]?.children.number(1), hook < ThirdPartyRuleset.Table.hooks.count,
      chain[type: 7]?.text != "nat"
    else { return nil }
    self.init(
      name: chain[type: 3]?.text ?? "", hook: ThirdPartyRuleset.Table.hooks[hook],
      drops: chain[type: 5]?.bigEndian == 0)
  }
}

/// Register contents, read as big-endian numbers.
private typealias Values = ClosedRange<UInt128>

/// The packet field that was last loaded into a register.
private struct LoadedPacketField {
  enum Field {
    case interfaceName(ChainRule.StringField)
    case interfaceIndex(ChainRule.StringField)
    /// The values that a `SimulatedPacket` can have in the field, by name.
    case word(ChainRule.StringField, KeyValuePairs<String, UInt32>)
    case number(ChainRule.NumericField)
    /// Adjacent fields of equal length, which nft compares at once.
    case pair(ChainRule.NumericField?, ChainRule.NumericField)
  }

  let field: Field
  var register: Int = 0
  /// The bitwise AND applied since the load; nil if none.
  var mask: UInt128?
}

extension LoadedPacketField.Field {
  init?(_ expression: String, _ attributes: [NetlinkAttribute], isIPv6: Bool?) {
    func host(_ number: UInt32) -> UInt32 { number.bigEndian }
    // A key; or a payload's header, offset and length; or a route lookup's result and flags.
    switch (expression, attributes.number(2), attributes.number(3), attributes.number(4), isIPv6) {
    case ("meta", 1, _, _, _): self = .word(.family, ["ipv4": 0x0800, "ipv6": 0x86dd])
    case ("meta", 4, _, _, _): self = .interfaceIndex(.input)
    case ("meta", 5, _, _, _): self = .interfaceIndex(.output)
    case ("meta", 6, _, _, _): self = .interfaceName(.input)
    case ("meta", 7, _, _, _): self = .interfaceName(.output)
    case ("meta", 15, _, _, _): self = .word(.family, ["ipv4": 2, "ipv6": 10])
    case ("meta", 16, _, _, _), ("payload", 1, 9, 1, false), ("payload", 1, 6, 1, true):
      self = .word(.transport, ["tcp": 6, "udp": 17])
    case ("ct", 0, _, _, _): self = .word(.state, ["new": host(8)])
    case ("ct", 2, _, _, _): self = .word(.status, ["dnat": host(0x20), "": 0])
    case ("fib", 3, 2, _, _):
      self = .word(.destinationType, ["unicast": host(1), "local": host(2)])
    case ("payload", 1, 12, 1...4, false): self = .number(.source)
    case ("payload", 1, 16, 1...4, false): self = .number(.destination)
    case ("payload", 1, 12, 8, false): self = .pair(.source, .destination)
    case ("payload", 2, 2, 2, _): self = .number(.port)
    case ("payload", 2, 0, 4, _): self = .pair(nil, .port)
    default: return nil
    }
  }
}

/// Converts the rules of one table to `ChainRule`s.
private struct NftablesRuleDecoder {
  private struct Element {
    var values: Values
    /// The key length in bytes.
    let length: Int
    let action: ChainRule.Action
  }

  /// The read limit for one set in bytes.
  private static let setLengthMax: Int = 1 << 20

  private let table: NFTTable
  private let interfaceName: (InterfaceIndex) -> String?
  private let dump: ThirdPartyRuleset.Dump
  private var setFlags: [String: Int] = [:]
  /// The elements of each set, by name, read on demand; nil if reading failed.
  private var sets: [String: [Element]?] = [:]
  /// The remaining budget of set elements, which bounds memory when many rules use large sets.
  private var elementsLeft: Int = 1 << 18

  init(
    _ table: NFTTable, interfaceName: @escaping (InterfaceIndex) -> String?,
    dump: @escaping ThirdPartyRuleset.Dump
  ) throws(HostNetworkError) {
    (self.table, self.interfaceName, self.dump) = (table, interfaceName, dump)
    for set in try dump(NftablesQuery(kind: .set, table: table)) {
      setFlags[set[type: 2]?.text ?? ""] = set.attributes.number(3)
    }
  }

  /// Returns one rule, or one for each element of a verdict map.
  mutating func rules(of object: NftablesObject) -> [ChainRule] {
    var rule = ChainRule(handle: object[type: 3]?.bigEndian ?? 0, comment: object[type: 7]?.comment)
    var loaded: LoadedPacketField?
    func operand(in register: Int) -> LoadedPacketField? {
      loaded?.register == register ? loaded : nil
    }
    for expression in object[type: 4]?.children.map(\.children) ?? [] {
      let name: String = expression[type: 1]?.text ?? ""
      let fields: [NetlinkAttribute] = expression[type: 2]?.children ?? []
      switch name {
      case "counter", "log": break
      case "objref" where fields.number(1) == 1: break  // A named counter.
      case "immediate" where fields.number(1) == 0:
        rule.action = fields[type: 2]?.action ?? .unknown
      case "meta", "ct", "fib", "payload", "immediate", "byteorder", "exthdr", "rt":
        loaded = LoadedPacketField.Field(name, fields, isIPv6: isIPv6(rule)).map {
          LoadedPacketField(field: $0, register: fields.number(1))
        }
      case "bitwise":
        loaded = operand(in: fields.number(1))
        if loaded?.mask != nil || fields.data(5)?.number != 0 { loaded = nil }
        loaded?.register = fields.number(2)
        loaded?.mask = fields.data(4)?.number
      case "cmp", "range": rule.conditions += comparison(operand(in: fields.number(1)), fields)
      case "lookup" where fields[type: 3]?.bigEndian == 0:
        return expand(rule, key: operand(in: fields.number(2)), map: fields[type: 1]?.text ?? "")
      case "lookup" where fields[type: 3] == nil:
        rule.conditions.append(membership(operand(in: fields.number(2)), fields))
      case "match":
        let match = XtablesMatch(
          name: fields[type: 1]?.text ?? "", revision: fields.number(2),
          bytes: fields[type: 3]?.payload ?? [])
        rule.conditions += match.conditions
      case "target": rule.action = ChainRule.Action(target: fields[type: 1]?.text ?? "")
      case "reject": rule.action = .refuse
      case "queue": rule.action = .unknown
      default:
        loaded = nil
        rule.conditions.append(.unknown)
      }
    }
    return [rule]
  }

  private func isIPv6(_ rule: ChainRule) -> Bool? {
    if table.family != .inet { return table.family == .ip6 }
    if rule.conditions.contains(.word(.family, ["ipv4"])) { return false }
    return rule.conditions.contains(.word(.family, ["ipv6"])) ? true : nil
  }

  // MARK: Conditions

  private func comparison(
    _ operand: LoadedPacketField?, _ fields: [NetlinkAttribute]
  ) -> [ChainRule.Condition] {
    guard let operand, let (low, length) = fields.data(3), length <= 16 else { return [.unknown] }
    let high: UInt128 = fields.data(4)?.number ?? low
    let sign: Int = fields.number(2)
    if case .pair(let first, let second) = operand.field, sign == 0, low == high,
      operand.mask == nil
    {
      let halves: [UInt32] = [low >> (4 * length), low & .ones(4 * length)].map(
        UInt32.init(clamping:))
      return zip([first, second], halves).map { number, half in
        number.map { .number($0, [half...half]) } ?? .unknown
      }
    }
    let top: UInt128 = .ones(8 * length)
    let values: Values
    // ==, !=, <, <=, >, >=
    switch sign {
    case 0...1 where low <= high: values = low...high
    case 2 where low > 0: values = 0...low - 1
    case 3: values = 0...low
    case 4 where low < top: values = low + 1...top
    case 5: values = low...top
    default: return [.unknown]
    }
    return [condition(operand, in: [values], length: length, isNegated: sign == 1)]
  }

  private mutating func membership(
    _ operand: LoadedPacketField?, _ fields: [NetlinkAttribute]
  ) -> ChainRule.Condition {
    guard let operand, let elements = elements(of: fields[type: 1]?.text ?? "") else {
      return .unknown
    }
    return condition(
      operand, in: elements.map(\.values), length: elements.first?.length ?? 4,
      isNegated: fields.number(5) & 1 != 0)
  }

  private mutating func expand(
    _ rule: ChainRule, key: LoadedPacketField?, map: String
  ) -> [ChainRule] {
    var rule: ChainRule = rule
    rule.action = .unknown
    return elements(of: map)?.map { element in
      var branch: ChainRule = rule
      branch.action = element.action
      branch.conditions.append(
        key.map { condition($0, in: [element.values], length: element.length) } ?? .unknown)
      return branch
    } ?? [rule]
  }

  /// `length` is the number of bytes compared, which for a prefix may be less than the field has.
  private func condition(
    _ operand: LoadedPacketField, in values: [Values], length: Int, isNegated: Bool = false
  ) -> ChainRule.Condition {
    let mask: UInt128 = operand.mask ?? .max
    let hostBits: UInt128 = ~mask & .ones(8 * length)
    /// Extends the ranges to the field's full width. Returns nil unless the mask is a prefix mask.
    func widened(to width: Int) -> [Values]? {
      guard length <= width, hostBits & (hostBits &+ 1) == 0 else { return nil }
      let shift: Int = 8 * (width - length)
      return values.map { range in
        let low: UInt128 = range.lowerBound << shift
        return low...max(low, (range.upperBound | hostBits) << shift | .ones(shift))
      }
    }
    switch operand.field {
    case .word(let word, let known):
      let matching = known.filter { one in values.contains { $0 ~= UInt128(one.value) & mask } }
      return .word(word, matching.map(\.key), isNegated: isNegated)
    case .number(let number):
      guard let ranges = widened(to: number == .port ? length : 4) else { return .unknown }
      let numbers = ranges.map { UInt32(clamping: $0.lowerBound)...UInt32(clamping: $0.upperBound) }
      return .number(number, numbers, isNegated: isNegated)
    case .interfaceName(let word):
      guard let names = widened(to: 16)?.compactMap(\.namePattern), names.count == values.count
      else { return .unknown }
      return .word(word, names, isNegated: isNegated)
    case .interfaceIndex(let word)
    where hostBits == 0 && values.allSatisfy { $0.lowerBound == $0.upperBound }:
      let indices = values.map {
        InterfaceIndex(rawValue: Int32(truncatingIfNeeded: $0.lowerBound).bigEndian)
      }
      return .word(word, indices.map { interfaceName($0) ?? "\($0)" }, isNegated: isNegated)
    case .interfaceIndex, .pair: return .unknown
    }
  }

  // MARK: Sets

  private mutating func elements(of set: String) -> [Element]? {
    guard elementsLeft > 0 else { return nil }
    let elements: [Element]? = sets[set] ?? read(set)
    sets[set] = .some(elements)
    elementsLeft -= elements?.count ?? 0
    return elements
  }

  private func read(_ set: String) -> [Element]? {
    let query = NftablesQuery(
      kind: .elements, table: table, parent: set, lengthMax: Self.setLengthMax)
    guard let flags = setFlags[set], let parts = try? dump(query) else { return nil }
    var (elements, keys): ([Element], [UInt128]) = ([], [])
    for item in parts.flatMap({ $0[type: 3]?.children ?? [] }) {
      let fields: [NetlinkAttribute] = item.children
      // A catch-all element has no key.
      guard let (key, length) = fields.data(1) else { return nil }
      keys.append(key)
      // The flag marks the end of an interval.
      if fields.number(3) & 1 == 0 {
        let action: ChainRule.Action = fields[type: 2]?.action ?? .unknown
        elements.append(Element(values: key...key, length: length, action: action))
      }
    }
    elements.sort { $0.values.lowerBound < $1.values.lowerBound }
    guard flags & 4 != 0 else { return elements }
    // An interval stops before the next key of either kind: nft omits ends between neighbours.
    var rest: ArraySlice<UInt128> = keys.sorted()[...]
    for (index, element) in elements.enumerated() {
      let start: UInt128 = element.values.lowerBound
      rest = rest.drop { $0 <= start }
      elements[index].values = start...(rest.first.map { $0 - 1 } ?? .ones(8 * element.length))
    }
    return elements
  }
}

extension UInt128 {
  fileprivate static func ones(_ count: Int) -> UInt128 { ~(UInt128.max << count) }
}

extension ClosedRange<UInt128> {
  /// The interface name, or the prefix followed by `*`, whose 16 bytes span exactly this range.
  fileprivate var namePattern: String? {
    let free: UInt128 = lowerBound ^ upperBound
    let count: Int = free.leadingZeroBitCount / 8
    guard free == .ones(128 - 8 * count), lowerBound & free == 0 else { return nil }
    let bytes: [UInt8] = (0..<count).map { UInt8(truncatingIfNeeded: lowerBound >> (120 - 8 * $0)) }
    return bytes[...].text(at: 0) + (bytes.contains(0) ? "" : "*")
  }
}

extension [NetlinkAttribute] {
  /// Zero if the attribute is missing.
  fileprivate func number(_ type: Int) -> Int { Int(clamping: self[type: type]?.bigEndian ?? 0) }

  /// Decodes an `NFTA_DATA_VALUE`. `number` holds at most the last 16 bytes.
  fileprivate func data(_ type: Int) -> (number: UInt128, length: Int)? {
    guard let bytes = self[type: type]?.children[type: 1]?.payload else { return nil }
    return (bytes.reduce(0) { $0 << 8 | UInt128($1) }, bytes.count)
  }
}

extension NetlinkAttribute {
  /// The action of an `NFTA_DATA_VERDICT`.
  fileprivate var action: ChainRule.Action? {
    guard let verdict = children[type: 2]?.children, let code = verdict[type: 1] else { return nil }
    return switch Int32(truncatingIfNeeded: code.bigEndian) {
    case 0: .refuse
    case 1: .accept
    case -2 ... -1: .next
    case -3: verdict[type: 2].map { .jump($0.text) }
    case -4: verdict[type: 2].map { .goto($0.text) }
    case -5: .return
    default: nil
    }
  }

  /// The type-length-value record of type 0 in a rule's user data.
  var comment: String? {
    var rest: ArraySlice<UInt8> = payload
    while let type = rest.popFirst(), let length = rest.popFirst() {
      if type == 0 { return rest.prefix(Int(length)).text(at: 0) }
      rest = rest.dropFirst(Int(length))
    }
    return nil
  }
}
