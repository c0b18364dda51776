// SPDX-License-Identifier: Apache-2.0

internal import Inet

/// Asks a permanent host to lend addresses, or an ephemeral host to return unused ones.
public struct LoanRequest: Hashable, Sendable {
  enum Need: UInt8, Sendable {
    /// Some of the addresses, for which a container waits.
    case block
    /// Some of the addresses, if the lender has many and the borrower few.
    case reserve
    /// All of the addresses that are free.
    case exact
  }

  let need: Need
  /// Sorted, and within one ring.
  let ranges: [AddressRange]
  /// Zero from a permanent host.
  var termSeconds: UInt32 = 0
  var keyHash: UInt32 = 0
  /// For `reserve`: how many of the addresses the sender has left.
  var spareCount: UInt8 = 0
}

/// A message on the gossip channel `weft-loans`, whose format is in docs/internals/loans.md.
public enum LoanMessage: Hashable, Sendable {
  case update([Loan])
  case request(LoanRequest)
  case answer(LoanRequest, [Loan])
  /// Asks for a statement, after any corrections to the previous one.
  case audit([Loan])
  /// The entries by which the sender uses its addresses.
  case statement([Loan])
  /// The addresses of a permanent host's open containers; none from an ephemeral host.
  case usage([AddressRange], wantsReply: Bool)

  var loans: [Loan] {
    switch self {
    case .update(let loans), .answer(_, let loans), .audit(let loans), .statement(let loans): loans
    case .request, .usage: []
    }
  }

  public var bytes: [UInt8] {
    let head: [UInt8] =
      switch self {
      case .update: [1]
      case .request(let request): [2] + request.bytes
      case .answer(let request, _): [3] + request.bytes
      case .audit: [4]
      case .statement: [5]
      case .usage(let ranges, let wantsReply): [6, wantsReply ? 1 : 0] + ranges.bytes
      }
    return head + loans.flatMap(\.bytes)
  }

  /// Returns nil for a kind of message that a later version has added.
  public init?(bytes: [UInt8]) throws(AddressError) {
    var reader = LoanReader(rest: bytes[...])
    switch try reader.number(UInt8.self) {
    case 1: self = .update(try reader.loans())
    case 2: self = .request(try reader.request())
    case 3: self = .answer(try reader.request(), try reader.loans())
    case 4: self = .audit(try reader.loans())
    case 5: self = .statement(try reader.loans())
    case 6:
      let wantsReply: Bool = try reader.number(UInt8.self) != 0
      self = .usage(try reader.ranges(), wantsReply: wantsReply)
    default: return nil
    }
  }
}

extension Loan {
  public var bytes: [UInt8] {
    let fields: [[UInt8]] = [
      range.start.octets, range.end.octets, version.octets, [state.rawValue, isPinned ? 1 : 0],
      state == .running ? borrower.octets + [keyHash, termSeconds].flatMap(\.octets) : [],
    ]
    return Array(fields.joined())
  }
}

extension LoanRequest {
  fileprivate var bytes: [UInt8] {
    let numbers: [UInt8] = [keyHash, termSeconds].flatMap(\.octets)
    return [need.rawValue, spareCount] + numbers + ranges.bytes
  }
}

extension [AddressRange] {
  fileprivate var bytes: [UInt8] {
    let bounds: [UInt32] = flatMap { [$0.start, $0.end] }
    return UInt32(count).octets + bounds.flatMap(\.octets)
  }
}

extension FixedWidthInteger {
  fileprivate var octets: [UInt8] {
    (0..<bitWidth / 8).reversed().map { UInt8(truncatingIfNeeded: self >> (8 * $0)) }
  }
}

private struct LoanReader {
  var rest: ArraySlice<UInt8>

  mutating func number<Number: FixedWidthInteger>(
    _: Number.Type = Number.self, length: Int = Number.bitWidth / 8
  ) throws(AddressError) -> Number {
    guard rest.count >= length else { throw .malformed("a message about loans is truncated") }
    defer { rest.removeFirst(length) }
    return rest.prefix(length).reduce(0) { $0 << 8 | Number($1) }
  }

  /// Ranges ascend and do not overlap, which bounds the work for one message.
  private mutating func range(after last: AddressRange?) throws(AddressError) -> AddressRange {
    let range = AddressRange(try number(), try number())
    guard !range.isEmpty, range.start >= last?.end ?? 0 else {
      throw .malformed("the ranges of loans are empty or out of order")
    }
    return range
  }

  mutating func request() throws(AddressError) -> LoanRequest {
    let need = LoanRequest.Need(rawValue: try number())
    let spareCount: UInt8 = try number()
    let (key, term): (UInt32, UInt32) = try (number(), number())
    guard let need else { throw .malformed("a request for a loan has an unknown kind") }
    return LoanRequest(
      need: need, ranges: try ranges(), termSeconds: term, keyHash: key, spareCount: spareCount)
  }

  mutating func ranges() throws(AddressError) -> [AddressRange] {
    let count: UInt32 = try number()
    guard count <= LoanTable.countMax else {
      throw .malformed("a message about loans has too many ranges")
    }
    var ranges: [AddressRange] = []
    for _ in 0..<count { ranges.append(try range(after: ranges.last)) }
    return ranges.joined()
  }

  mutating func loans() throws(AddressError) -> [Loan] {
    var loans: [Loan] = []
    while !rest.isEmpty {
      var loan = Loan(range: try range(after: loans.last?.range), version: try number())
      guard let state = Loan.State(rawValue: try number()), loan.version <= Loan.versionMax,
        loans.count < LoanTable.countMax
      else { throw .malformed("a loan has an invalid state or version, or there are too many") }
      (loan.state, loan.isPinned) = (state, try number(UInt8.self) != 0)
      if state == .running {
        loan.borrower = PeerName(bits: try number(length: 6))
        (loan.keyHash, loan.termSeconds) = try (number(), number())
      }
      loans.append(loan)
    }
    return loans
  }
}
