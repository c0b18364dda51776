// SPDX-License-Identifier: Apache-2.0

internal import Inet

/// What one version of the `LoanTable` means for a host's allocators. Ranges are sorted.
struct LoanView: Sendable {
  let table: LoanTable
  let borrowers: Set<PeerName>
  /// To any host.
  let lent: [AddressRange]
  /// By this host.
  let borrowed: [AddressRange]
  let takenBack: [AddressRange]
  let pinned: [AddressRange]

  init(_ table: LoanTable = LoanTable(), for host: PeerName = .unknown) {
    let running: [Loan] = table.running
    self.table = table
    borrowers = Set(running.map(\.borrower))
    lent = running.ranges
    borrowed = running.filter { $0.borrower == host }.ranges
    takenBack = table.loans.filter { $0.state == .takenBack }.ranges
    pinned = table.loans.filter(\.isPinned).ranges
  }

  /// Returns the parts of `ranges` whose loans are in a state, oldest first.
  func oldest(_ state: Loan.State, in ranges: [AddressRange]) -> [AddressRange] {
    table.loans(in: ranges).filter { $0.state == state }.sorted { $0.version < $1.version }
      .map(\.range)
  }
}
