// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The latest loan of some addresses to an ephemeral host. The lender is the host that owns the
/// addresses in the ring. The field names are stored.
public struct Loan: Hashable, Sendable, Codable {
  /// The raw values are stored and sent.
  enum State: UInt8, Sendable, Codable {
    case running
    /// The borrower has stopped using the addresses.
    case returned
    /// The borrower was absent, and may still use the addresses behind a partition.
    case takenBack
  }

  /// Exact in JSON.
  static let versionMax: UInt64 = 1 << 52

  public internal(set) var range: AddressRange
  /// A Lamport time, which only lenders advance.
  var version: UInt64
  var state: State = .running
  /// Unknown once the loan has ended.
  var borrower: PeerName = .unknown
  /// Tells the borrower from an earlier machine with its name.
  var keyHash: UInt32 = 0
  /// For how long the borrower may be absent.
  var termSeconds: UInt32 = 0
  /// Marks a network's gateway or auxiliary address, which stays reserved when the loan ends.
  var isPinned: Bool = false

  /// A total order of everything but the range, so that all hosts choose the same of two loans.
  private var rank: (UInt64, UInt8, Int, PeerName, UInt32, UInt32) {
    (version, state.rawValue, isPinned ? 1 : 0, borrower, keyHash, termSeconds)
  }

  func supersedes(_ other: Loan) -> Bool { rank > other.rank }

  func continues(_ other: Loan) -> Bool { range.start == other.range.end && rank == other.rank }

  /// Whether this ends a running loan without its borrower's consent.
  func revokes(_ other: Loan) -> Bool {
    other.state == .running && (borrower, keyHash) != (other.borrower, other.keyHash)
      && (state != .returned || version != other.version)
  }

  func limited(to part: AddressRange) -> Loan {
    var loan: Loan = self
    loan.range = range.intersection(part)
    return loan
  }

  /// Keeps the version, so that a late return cannot end the next loan of the addresses.
  var returned: Loan { Loan(range: range, version: version, state: .returned, isPinned: isPinned) }

  func takenBack(version: UInt64) -> Loan {
    Loan(range: range, version: version, state: .takenBack, isPinned: isPinned)
  }

  public var firstAddress: IPv4Address { IPv4Address(bits: range.start) }
}

extension [Loan] {
  var ranges: [AddressRange] { map(\.range).joined() }
}
