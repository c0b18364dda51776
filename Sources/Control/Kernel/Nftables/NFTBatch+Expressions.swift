// SPDX-License-Identifier: Apache-2.0

// Compiles statements to expressions of the kernel's register machine. The sequences are ones that
// nft and iptables can list; `nft --debug=netlink list ruleset` shows them.
extension NFTBatch {
  private enum Comparison: UInt32 { case equal, notEqual, less }
  private enum Header: UInt32 { case link, network, transport }

  /// `NFT_REG_VERDICT`, `NFT_REG32_00`, and the first register after an IPv6 address there.
  private static let (verdict, first, second): (UInt32, UInt32, UInt32) = (0, 8, 12)

  mutating func compile(_ statement: NFTStatement) {
    switch statement {
    case .ipVersion(let version):
      let isBridge: Bool = table.family == .bridge
      ipVersion = version
      // NFT_META_PROTOCOL is the EtherType, NFT_META_NFPROTO the family.
      load("meta", key: isBridge ? 1 : 15)
      compare(.equal, !isBridge ? [version.rawValue] : isIPv6() ? [0x86, 0xdd] : [0x08, 0x00])
    case .matchAny(let field, let values, let negated): match(field, values, negated: negated)
    case .matchTuples(let fields, let tuples):
      load(fields)
      lookUp(anonymousSet(key: fields, kind: .plain, tuples.map { NFTElement($0) }))
    case .lookup(let fields, let set, let negated):
      load(fields)
      lookUp([.text(1, set)], negated: negated)
    case .transportText(let bytes, let offset):
      // One comparison takes at most 16 bytes.
      for start in stride(from: 0, to: bytes.count, by: 16) {
        let part: [UInt8] = Array(bytes[start...].prefix(16))
        let significant: [UInt8] = part.map { 97...122 ~= $0 | 0x20 ? 0xDF : 0xFF }
        load(.transport, offset: UInt32(offset + start), length: part.count)
        mask(significant)
        compare(.equal, zip(part, significant).map(&))
      }
    case .state(let states): matchConnection(key: 0, anyOf: states.reduce(0) { $0 | $1.rawValue })
    case .wasDNATed: matchConnection(key: 2, anyOf: 0x20)
    case .wasNotDNATed: matchConnection(key: 2, anyOf: 0x20, negated: true)
    case .below(let field, let limit):
      load([field])
      // The kernel compares bytes, so the number is converted to network order.
      emit("byteorder", [1: Self.first, 2: Self.first, 3: 1, 4: 4, 5: 4])
      compare(.less, limit.networkBytes())
    case .updateTuple(let set, let fields, let seconds):
      let milliseconds: UInt64 = UInt64(UInt32(clamping: seconds)) * 1000
      load(fields)
      emit(
        "dynset", [3: 1, 4: Self.first], [.text(1, set), .bytes(6, milliseconds.networkBytes())])
    case .setSource(let value): rewrite(.source, to: value)
    case .setDestination(let value): rewrite(.destination, to: value)
    case .setPort(let field, let port, let isUDP):
      load(.value(.port(port)), as: field, into: Self.first)
      let (offset, checksum): (UInt32, UInt32) = (field == .sourcePort ? 0 : 2, isUDP ? 6 : 16)
      emit(
        "payload",
        [2: Header.transport.rawValue, 3: offset, 4: 2, 5: Self.first, 6: 1, 7: checksum])
    case .setDSCP(let codepoint):
      // The checksum is updated in 16-bit words.
      let shift: UInt16 = isIPv6() ? 6 : 2
      let (field, value): (UInt16, UInt16) = (0x3f << shift, UInt16(codepoint & 0x3f) << shift)
      load(.network, offset: 0, length: 2)
      mask((~field).networkBytes(), xor: value.networkBytes())
      store(offset: 0, length: 2, isInPseudoHeader: false)
    case .setMark(let mark):
      load(.value(.number(mark)), as: .connectionMark, into: Self.first)
      emit("meta", [2: 3, 3: Self.first])
    case .setConnectionMark(let mark):
      load(.value(.number(mark)), as: .connectionMark, into: Self.first)
      emit("ct", [2: 3, 4: Self.first])
    case .snat(let address): translate(isDestination: false, to: address, port: nil)
    case .dnat(let address, let port): translate(isDestination: true, to: address, port: port)
    case .masquerade: emit("masq", [:])
    case .randomizeSourcePort:
      load([.source])
      // The flag is NF_NAT_RANGE_PROTO_RANDOM_FULLY.
      emit("nat", [1: 0, 2: UInt32(ipVersion.rawValue), 3: Self.first, 7: 16])
    case .reject where table.family == .inet || table.family == .bridge:
      emit("reject", [1: 2], [.bytes(2, [1])])  // NFT_REJECT_ICMPX_PORT_UNREACH
    case .reject: emit("reject", [1: 0], [.bytes(2, [isIPv6() ? 4 : 3])])
    case .resetTCP: emit("reject", [1: 1])
    case .verdict(let verdict): emit("immediate", [1: Self.verdict], [.verdict(2, verdict)])
    case .verdictMap(let fields, let map):
      load(fields)
      emit("lookup", [2: Self.first, 3: Self.verdict], [.text(1, map)])
    }
  }

  /// `numbers` are the expression's 32-bit attributes, by type.
  private mutating func emit(
    _ name: String, _ numbers: KeyValuePairs<UInt8, UInt32>, _ others: [NFTOutgoingAttribute] = []
  ) {
    let attributes: [NFTOutgoingAttribute] = numbers.map { .number($0.key, $0.value) } + others
    expressions.append(.nested(1, [.text(1, name), .nested(2, attributes)]))
  }

  // MARK: Matches

  private mutating func match(_ field: NFTField, _ values: [NFTValue], negated: Bool) {
    let ranges: [ClosedRange<UInt128>] = values.map { bounds(of: $0, for: field) }
    load([field])
    guard ranges.count == 1 else {
      let isPlain: Bool = ranges.allSatisfy { $0.lowerBound == $0.upperBound }
      let elements: [NFTElement] = values.map { NFTElement([$0]) }
      return lookUp(
        anonymousSet(key: [field], kind: isPlain ? .plain : .intervals, elements), negated: negated)
    }
    let (low, high): (UInt128, UInt128) = (ranges[0].lowerBound, ranges[0].upperBound)
    let length: Int = dataType(of: field).length
    let comparison: Comparison = negated ? .notEqual : .equal
    let start: [UInt8] = low.networkBytes(length)
    switch values[0] {
    case _ where low == high: compare(comparison, start)
    case .name: compare(comparison, Array(start.prefix { $0 != 0 }))
    case .prefix, .prefix6:
      mask((~(low ^ high)).networkBytes(length))
      compare(comparison, start)
    default:
      let ends: [NFTOutgoingAttribute] = [.data(3, start), .data(4, high.networkBytes(length))]
      emit("range", [1: Self.first, 2: comparison.rawValue], ends)
    }
  }

  private mutating func matchConnection(key: UInt32, anyOf bits: UInt32, negated: Bool = false) {
    load("ct", key: key)
    mask(bits.hostBytes)
    compare(negated ? .equal : .notEqual, [0, 0, 0, 0])
  }

  private mutating func compare(_ comparison: Comparison, _ value: [UInt8]) {
    emit("cmp", [1: Self.first, 2: comparison.rawValue], [.data(3, value)])
  }

  private mutating func lookUp(_ set: [NFTOutgoingAttribute], negated: Bool = false) {
    emit("lookup", [2: Self.first, 5: negated ? 1 : 0], set)
  }

  private mutating func mask(_ mask: [UInt8], xor: [UInt8]? = nil, in register: UInt32 = first) {
    let operands: [NFTOutgoingAttribute] = [.data(4, mask), .data(5, xor ?? mask.map { _ in 0 })]
    emit("bitwise", [1: register, 2: register, 3: UInt32(mask.count)], operands)
  }

  // MARK: Loads

  /// Loads the fields into consecutive registers; returns the number of bytes that they occupy.
  @discardableResult
  private mutating func load(_ fields: [NFTField], into start: UInt32 = first) -> UInt32 {
    var register: UInt32 = start
    for field in fields {
      load(field, into: register)
      register += UInt32(dataType(of: field).words)
    }
    return 4 * (register - start)
  }

  private mutating func load(_ field: NFTField, into register: UInt32) {
    let length: Int = dataType(of: field).length
    let original: [NFTOutgoingAttribute] = [.bytes(3, [0])]
    switch field {
    case .inputIndex: load("meta", key: 4, into: register)
    case .outputIndex: load("meta", key: 5, into: register)
    case .inputInterface: load("meta", key: 6, into: register)
    case .outputInterface: load("meta", key: 7, into: register)
    case .transport: load("meta", key: 16, into: register)
    case .source, .destination:
      load(.network, offset: offset(ofAddress: field), length: length, into: register)
    case .dscp:
      load(.network, offset: isIPv6() ? 0 : 1, length: length, into: register)
      mask(isIPv6() ? [0x0f, 0xc0] : [0xfc], in: register)
    case .fragmentOffset where isIPv6():
      emit("exthdr", [1: register, 3: 2, 4: 2], [.bytes(2, [44])])
      mask([0xff, 0xf8], in: register)
    case .fragmentOffset:
      load(.network, offset: 6, length: length, into: register)
      mask([0x1f, 0xff], in: register)
    case .sourcePort, .icmpType: load(.transport, offset: 0, length: length, into: register)
    case .destinationPort: load(.transport, offset: 2, length: length, into: register)
    case .tcpHandshakeFlags:
      load(.transport, offset: 13, length: length, into: register)
      mask([0x12], in: register)
    case .tcpDataOffset:
      load(.transport, offset: 12, length: length, into: register)
      mask([0xf0], in: register)
    case .transportText(let offset, _):
      load(.transport, offset: UInt32(offset), length: length, into: register)
      mask([UInt8](repeating: 0xDF, count: length), in: register)
    case .arpTarget: load(.network, offset: 24, length: length, into: register)
    case .etherType: load("meta", key: 1, into: register)
    case .sourceType: emit("fib", [1: register, 2: 3, 3: 1])
    case .destinationType: emit("fib", [1: register, 2: 3, 3: 2])
    case .reversePath: emit("fib", [1: register, 2: 1, 3: 9])
    case .direction: load("ct", key: 1, into: register)
    case .originalDestination: emit("ct", [1: register, 2: isIPv6() ? 22 : 20], original)
    case .originalPort: emit("ct", [1: register, 2: 12], original)
    case .connectionMark: load("ct", key: 3, into: register)
    case .nextHop: load("rt", key: isIPv6() ? 2 : 1, into: register)
    case .socketWildcard: emit("socket", [1: 2, 2: register])
    case .counter(let modulus): emit("numgen", [1: register, 2: modulus, 3: 0])
    case .random(let modulus): emit("numgen", [1: register, 2: modulus, 3: 1])
    case .hash(let fields, let modulus, let seed):
      let inputLength: UInt32 = load(fields, into: register + 4)
      emit("hash", [1: register + 4, 2: register, 3: inputLength, 4: modulus, 5: seed])
    }
  }

  private mutating func load(_ expression: String, key: UInt32, into register: UInt32 = first) {
    emit(expression, [1: register, 2: key])
  }

  private mutating func load(
    _ header: Header, offset: UInt32, length: Int, into register: UInt32 = first
  ) {
    emit("payload", [1: register, 2: header.rawValue, 3: offset, 4: UInt32(length)])
  }

  private mutating func load(_ operand: NFTNATOperand, as field: NFTField, into register: UInt32) {
    switch operand {
    case .value(let value):
      emit("immediate", [1: register], [.data(2, constant(value, for: field))])
    case .field(let source): load(source, into: register)
    case .map(let key, let elements):
      load(key, into: register)
      let map: [NFTOutgoingAttribute] = anonymousSet(key: [key], kind: .map(to: field), elements)
      emit("lookup", [2: register, 3: register], map)
    }
  }

  private mutating func offset(ofAddress field: NFTField) -> UInt32 {
    field == .source ? (isIPv6() ? 8 : 12) : (isIPv6() ? 24 : 16)
  }

  // MARK: Changes to packets

  private mutating func rewrite(_ field: NFTField, to address: NFTValue) {
    load(.value(address), as: field, into: Self.first)
    store(offset: offset(ofAddress: field), length: isIPv6() ? 16 : 4, isInPseudoHeader: true)
  }

  /// Writes into the IP header, and updates IPv4's checksum at offset 10.
  private mutating func store(offset: UInt32, length: UInt32, isInPseudoHeader: Bool) {
    emit(
      "payload",
      [
        2: Header.network.rawValue, 3: offset, 4: length, 5: Self.first,
        8: isInPseudoHeader ? 1 : 0,
      ],
      isIPv6() ? [] : [.number(6, 1), .number(7, 10)])
  }

  private mutating func translate(
    isDestination: Bool, to address: NFTNATOperand, port: NFTNATOperand?
  ) {
    load(address, as: .destination, into: Self.first)
    if let port { load(port, as: .destinationPort, into: Self.second) }
    emit(
      "nat", [1: isDestination ? 1 : 0, 2: UInt32(ipVersion.rawValue), 3: Self.first],
      port == nil ? [] : [.number(5, Self.second)])
  }
}
