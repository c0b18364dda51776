// SPDX-License-Identifier: Apache-2.0

import Inet

/// A command that has no encoding, such as an IPv6 address in an IPv4 rule.
package struct NFTEncodingError: Error, Equatable {
  package let reason: String
}

/// The netlink messages of one transaction, which the kernel applies entirely or not at all.
///
/// Sequence number n belongs to the nth command, counted from 1. Only the last message requests an
/// acknowledgement, so the first reply is either an error or the confirmation of the whole batch.
package struct NFTBatch {
  /// Keeps a list of the longest elements within an attribute's 16-bit length.
  private static let elementsPerMessage: Int = 128
  /// `NLM_F_CREATE` and `NLM_F_APPEND`.
  private static let (create, append): (UInt16, UInt16) = (0x400, 0x800)

  package private(set) var bytes: [UInt8] = []

  let table: NFTTable
  /// The IP version of the current rule or set, or the table's family if none was given.
  var ipVersion: NFTFamily
  /// The expressions of the current rule.
  var expressions: [NFTOutgoingAttribute] = []
  /// Why the current command cannot be encoded; nil if there is no error.
  var failure: String?
  private let substitute: (NFTValue) -> NFTValue
  private var sequence: UInt32 = 0
  private var lastSetID: UInt32 = 0
  private var lastMessageStart: Int = 0

  /// `substitute` is applied to every value, so that one list of commands can serve two families.
  package init(
    _ commands: [NFTCommand], in table: NFTTable,
    substitute: @escaping (NFTValue) -> NFTValue = { $0 }
  ) throws(NFTEncodingError) {
    (self.table, self.substitute, ipVersion) = (table, substitute, table.family)
    // NFNL_MSG_BATCH_BEGIN and NFNL_MSG_BATCH_END name the subsystem as their resource.
    frame(type: 16, flags: 0, header: [0, 0, 0, 10], [])
    for command in commands {
      (sequence, ipVersion) = (sequence + 1, table.family)
      encode(command)
      if let failure { throw NFTEncodingError(reason: "command \(sequence): \(failure)") }
    }
    guard lastMessageStart > 0 else {
      bytes = []
      return
    }
    bytes[lastMessageStart + 6] |= 4  // NLM_F_ACK
    frame(type: 17, flags: 0, header: [0, 0, 0, 10], [])
  }

  // MARK: Messages

  private enum Message: UInt16 {
    case newTable = 0
    case deleteTable = 2
    case newChain = 3
    case deleteChain = 5
    case newRule = 6
    case deleteRule = 8
    case newSet = 9
    case deleteSet = 11
    case newElements = 12
    case deleteElements = 14
  }

  private mutating func encode(_ command: NFTCommand) {
    switch command {
    // Explicit flags wake a dormant table.
    case .addTable: message(.newTable, [.number(2, 0)])
    case .deleteTable: message(.deleteTable, [])
    case .addChain(let name, let kind):
      message(.newChain, flags: Self.create, [.text(3, name)] + kind.attributes)
    case .flushChain(let name): message(.deleteRule, [.text(2, name)])
    case .deleteChain(let name): message(.deleteChain, [.text(3, name)])
    case .addSet(let set): declare(set)
    case .flushSet(let name): message(.deleteElements, [.text(2, name)])
    case .deleteSet(let name): message(.deleteSet, [.text(2, name)])
    case .addElements(let set, let elements):
      messages(.newElements, set: [.text(2, set.name)], encode(elements, of: set))
    case .deleteElements(let set, let elements):
      messages(.deleteElements, set: [.text(2, set.name)], encode(elements, of: set))
    case .addRule(let rule, let chain, let before):
      expressions = []
      for statement in rule.statements { compile(statement) }
      var attributes: [NFTOutgoingAttribute] = [.text(2, chain), .nested(4, expressions)]
      if let before { attributes.append(.bytes(6, before.networkBytes())) }
      if let comment = rule.comment { attributes.append(.userData(7, [Array(comment.utf8) + [0]])) }
      message(.newRule, flags: Self.create | (before == nil ? Self.append : 0), attributes)
    case .deleteRule(let handle, let chain):
      message(.deleteRule, [.text(2, chain), .bytes(3, handle.networkBytes())])
    }
  }

  private mutating func message(
    _ type: Message, flags: UInt16 = 0, _ attributes: [NFTOutgoingAttribute]
  ) {
    frame(
      type: 0xa00 | type.rawValue, flags: flags, header: [table.family.rawValue, 0, 0, 0],
      [.text(1, table.name)] + attributes)
  }

  private mutating func frame(
    type: UInt16, flags: UInt16, header: [UInt8], _ body: [NFTOutgoingAttribute]
  ) {
    let start: Int = bytes.count
    bytes += [0, 0, 0, 0]
    // NLM_F_REQUEST is always set; the port ID is 0.
    for field in [type.hostBytes, (flags | 1).hostBytes, sequence.hostBytes, [0, 0, 0, 0], header] {
      bytes += field
    }
    for attribute in body { attribute.write(to: &bytes) }
    let length: Int = bytes.count - start
    if length > UInt16.max { failure = "the message has \(length) bytes; the limit is 65535" }
    bytes.replaceSubrange(start..<start + 4, with: UInt32(clamping: length).hostBytes)
    lastMessageStart = start
  }

  // MARK: Sets

  /// Adds a constant set that lives as long as the current rule; returns how a lookup names it.
  mutating func anonymousSet(
    key: [NFTField], kind: NFTSet.Kind, _ elements: [NFTElement]
  ) -> [NFTOutgoingAttribute] {
    let set = NFTSet("__set%d", key: key, kind: kind)
    let encoded: [NFTOutgoingAttribute] = encode(elements, of: set)
    declare(set, anonymousCount: encoded.count)
    messages(.newElements, set: [.text(2, set.name), .number(4, lastSetID)], encoded)
    return [.text(1, set.name), .number(4, lastSetID)]
  }

  private mutating func declare(_ set: NFTSet, anonymousCount: Int? = nil) {
    (lastSetID, ipVersion) = (lastSetID + 1, set.ipVersion ?? ipVersion)
    let key = NFTDataType(concatenating: set.key.map { dataType(of: $0) })
    var attributes: [NFTOutgoingAttribute] = [
      .text(2, set.name), .number(4, key.id), .number(5, UInt32(key.length)),
      .number(10, lastSetID),
    ]
    // nft needs the byte orders to list elements. Its other annotations are left out, because
    // they differ between versions and crash older ones.
    var byteOrders: [NFTDataType.ByteOrder] = [key.order]
    var flags: UInt32 = 0
    switch set.kind {
    case .plain: break
    case .intervals: flags = 0x04
    case .dynamic: flags = 0x30
    case .verdictMap:
      flags = 0x08
      attributes.append(.number(6, 0xffff_ff00))
    case .map(let field):
      let value: NFTDataType = dataType(of: field)
      flags = 0x08
      attributes += [.number(6, value.id), .number(7, UInt32(value.length))]
      byteOrders.append(value.order)
    }
    if anonymousCount != nil { flags |= 0x03 }
    if let size = anonymousCount ?? set.capacity {
      attributes.append(.nested(9, [.number(1, UInt32(clamping: size))]))
    }
    attributes += [.number(3, flags), .userData(13, byteOrders.map(\.rawValue.hostBytes))]
    message(.newSet, flags: Self.create, attributes)
  }

  private mutating func messages(
    _ type: Message, set: [NFTOutgoingAttribute], _ elements: [NFTOutgoingAttribute]
  ) {
    for start in stride(from: 0, to: elements.count, by: Self.elementsPerMessage) {
      let part = Array(elements[start...].prefix(Self.elementsPerMessage))
      message(type, flags: type == .newElements ? Self.create : 0, set + [.nested(3, part)])
    }
  }

  private mutating func encode(_ elements: [NFTElement], of set: NFTSet) -> [NFTOutgoingAttribute] {
    ipVersion = set.ipVersion ?? ipVersion
    guard elements.allSatisfy({ $0.key.count == set.key.count }) else {
      failure = "each element of \(set.name) needs \(set.key.count) values"
      return []
    }
    if set.kind == .intervals, set.key.count == 1 {
      return intervals(elements.flatMap(\.key), of: set.key[0])
    }
    return elements.map { element in
      var key: [UInt8] = []
      for (field, value) in zip(set.key, element.key) {
        key += constant(value, for: field)
        if set.key.count > 1 { key.padToWord() }
      }
      var parts: [NFTOutgoingAttribute] = [.data(1, key)]
      if let verdict = element.verdict { parts.append(.verdict(2, verdict)) }
      if let value = element.value, case .map(let field) = set.kind {
        parts.append(.data(2, constant(value, for: field)))
      }
      return .nested(1, parts)
    }
  }

  /// The kernel stores an interval as its first value, and the value after its last with an end
  /// flag. It rejects overlaps.
  private mutating func intervals(
    _ values: [NFTValue], of field: NFTField
  ) -> [NFTOutgoingAttribute] {
    let type: NFTDataType = dataType(of: field)
    let ranges: [ClosedRange<UInt128>] = values.map { bounds(of: $0, for: field) }
    var merged: [ClosedRange<UInt128>] = []
    for next in ranges.sorted(by: { $0.lowerBound < $1.lowerBound }) {
      if let last = merged.last, last.overlaps(next) || last.upperBound + 1 == next.lowerBound {
        merged[merged.count - 1] = last.lowerBound...max(last.upperBound, next.upperBound)
      } else {
        merged.append(next)
      }
    }
    func element(_ key: UInt128, isEnd: Bool) -> NFTOutgoingAttribute {
      .nested(1, [.data(1, key.networkBytes(type.length))] + (isEnd ? [.number(3, 1)] : []))
    }
    var elements: [NFTOutgoingAttribute] = []
    for range in merged {
      if elements.isEmpty, range.lowerBound > 0 { elements.append(element(0, isEnd: true)) }
      elements.append(element(range.lowerBound, isEnd: false))
      if range.upperBound < type.max { elements.append(element(range.upperBound + 1, isEnd: true)) }
    }
    return elements
  }

  // MARK: Values

  mutating func isIPv6() -> Bool {
    if ipVersion != .ip, ipVersion != .ip6 { failure = "the IP version must be given first" }
    return ipVersion == .ip6
  }

  mutating func dataType(of field: NFTField) -> NFTDataType {
    switch field {
    case .inputInterface, .outputInterface: NFTDataType(id: 41, length: 16, order: .host)
    case .inputIndex, .outputIndex, .reversePath: NFTDataType(id: 20, length: 4, order: .host)
    case .source, .destination, .originalDestination, .nextHop:
      isIPv6() ? NFTDataType(id: 8, length: 16) : NFTDataType(id: 7, length: 4)
    case .dscp: NFTDataType(id: 36, length: isIPv6() ? 2 : 1)
    case .fragmentOffset: NFTDataType(id: 4, length: 2)
    case .transport: NFTDataType(id: 12, length: 1)
    case .sourcePort, .destinationPort, .originalPort: NFTDataType(id: 13, length: 2)
    case .icmpType: NFTDataType(id: isIPv6() ? 29 : 14, length: 1)
    case .tcpHandshakeFlags: NFTDataType(id: 15, length: 1)
    case .tcpDataOffset: NFTDataType(id: 4, length: 1)
    case .transportText(_, let length): NFTDataType(id: 4, length: length)
    case .arpTarget: NFTDataType(id: 7, length: 4)
    case .etherType: NFTDataType(id: 10, length: 2)
    case .sourceType, .destinationType: NFTDataType(id: 38, length: 4, order: .host)
    case .direction: NFTDataType(id: 27, length: 1)
    case .connectionMark: NFTDataType(id: 19, length: 4, order: .host)
    case .socketWildcard: NFTDataType(id: 4, length: 1)
    case .counter, .random, .hash: NFTDataType(id: 4, length: 4, order: .host)
    }
  }

  mutating func constant(_ value: NFTValue, for field: NFTField) -> [UInt8] {
    let range: ClosedRange<UInt128> = bounds(of: value, for: field)
    if range.lowerBound != range.upperBound { failure = "\(value) must be a single value" }
    return range.lowerBound.networkBytes(dataType(of: field).length)
  }

  /// The register contents that match a value, read as big-endian numbers.
  mutating func bounds(of value: NFTValue, for field: NFTField) -> ClosedRange<UInt128> {
    let type: NFTDataType = dataType(of: field)
    var (low, span, length): (UInt128, UInt128, Int) = (0, 0, type.length)
    switch substitute(value) {
    case .number(let number):
      low = UInt128(type.order == .host ? number.bigEndian : number)
      if field == .dscp { low <<= isIPv6() ? 6 : 2 }
      if field == .tcpDataOffset { low <<= 4 }
    case .versioned(let ipv4, let ipv6): low = UInt128(isIPv6() ? ipv6 : ipv4)
    case .ports(let ports):
      (low, span, length) = (UInt128(ports.lowerBound), UInt128(ports.count - 1), 2)
    case .name(let name):
      let stem: [UInt8] = name.utf8.dropLast(name.hasSuffix("*") ? 1 : 0)
      for (index, byte) in stem.enumerated() { low |= UInt128(byte) << (120 - 8 * index) }
      span = name.hasSuffix("*") ? UInt128.max >> (8 * stem.count) : 0
      length = max(16, stem.count + 1)
    case .text(let bytes):
      low = bytes.reduce(0) { $0 << 8 | UInt128($1 & 0xDF) }
      length = bytes.count
    case .address(let address): (low, length) = (UInt128(address.bits), 4)
    case .prefix(let prefix):
      (low, span, length) = (UInt128(prefix.network.bits), UInt128(~prefix.mask), 4)
    case .range(let range):
      (low, length) = (UInt128(range.lowerBound.bits), 4)
      span = UInt128(range.upperBound.bits) - low
    case .address6(let address): (low, length) = (address.number, 16)
    case .prefix6(let prefix):
      (low, span, length) = (prefix.network.number, ~prefix.mask.number, 16)
    case .range6(let range):
      (low, length) = (range.lowerBound.number, 16)
      span = range.upperBound.number - low
    }
    if length != type.length || low + span > type.max {
      failure = "\(value) does not fit the \(type.length) bytes of \(field)"
    }
    return low...low + span
  }
}

/// A data type of nft(8). The kernel stores `id` only so that nft can list a set.
struct NFTDataType {
  enum ByteOrder: UInt32 { case mixed, host, network }

  /// The number of the data type in nft(8), such as 7 for `ipv4_addr`.
  var id: UInt32
  /// The size of a value in bytes.
  var length: Int
  var order: ByteOrder = .network

  var max: UInt128 { UInt128.max >> (128 - 8 * length) }
  /// The number of 32-bit registers that a value occupies.
  var words: Int { (length + 3) / 4 }
}

extension NFTDataType {
  fileprivate init(concatenating parts: [NFTDataType]) {
    self.init(id: 0, length: 0, order: .mixed)
    for part in parts { (id, length) = (id << 6 | part.id, length + 4 * part.words) }
    if parts.count == 1 { self = parts[0] }
  }
}

extension NFTChain.Kind {
  fileprivate var attributes: [NFTOutgoingAttribute] {
    func base(
      _ type: String, _ hook: NFTHook, _ priority: Int32, drops: Bool
    ) -> [NFTOutgoingAttribute] {
      let place: [NFTOutgoingAttribute] = [
        .number(1, hook.rawValue), .bytes(2, priority.networkBytes()),
      ]
      return [.nested(4, place), .number(5, drops ? 0 : 1), .text(7, type)]
    }
    return switch self {
    case .regular: []
    case .filter(let hook, let priority, let drops): base("filter", hook, priority, drops: drops)
    case .nat(let hook, let priority): base("nat", hook, priority, drops: false)
    case .route(let priority): base("route", .output, priority, drops: false)
    }
  }
}
