// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import IPAM
internal import IPAMAPI
internal import Inet
internal import Logging
internal import Mesh

/// The requests that the allocators have yet to answer: those of clients, and the claims for
/// addresses that are already in use.
final class AddressOrders {
  /// A request for which a client waits.
  private struct Order {
    let holder: String
    /// The holder's addresses before the request.
    let before: [IPv4Prefix]
  }

  private let book: AddressBook
  private let logger: Logger
  private var orders: [UInt64: Order] = [:]
  private var lastNumber: UInt64 = 0
  /// The addresses in use whose claim was rejected, with the reason.
  private(set) var refusals: [IPv4Address: AddressError] = [:]

  init(_ book: AddressBook, logger: Logger) { (self.book, self.logger) = (book, logger) }

  func nextNumber() -> UInt64 {
    lastNumber += 1
    return lastNumber
  }

  /// Records that a client waits for the answer with this ID.
  func open(_ number: UInt64, for holder: String) {
    orders[number] = Order(holder: holder, before: book.allocator.addresses(of: holder))
  }

  /// Claims an address. Without a `number`, no client waits, and a failure is only reported.
  func claim(_ prefix: IPv4Prefix, for holder: String, number: UInt64? = nil, at now: MeshInstant) {
    let number: UInt64 = number ?? nextNumber()
    book.claims[number] = (prefix.address, holder)
    book.allocator.claim(prefix, for: holder, request: number, at: now.time)
  }

  func isClaiming(_ address: IPv4Address) -> Bool {
    book.claims.values.contains { $0.address == address }
  }

  /// Also ends the claims to the address for which no client waits.
  func release(_ address: IPv4Address, of holder: String, at now: MeshInstant) {
    refusals[address] = nil
    for (number, claim) in book.claims where orders[number] == nil && claim == (address, holder) {
      book.claims[number] = nil
      book.allocator.withEach { $0.cancel(request: number) }
    }
    book.allocator.release(address, of: holder, at: now.time)
  }

  /// Returns why a request waits for the allocator, if it does.
  func status(of number: UInt64, at now: MeshInstant) -> AllocatorStatus.PendingRequest? {
    book.allocator.report(at: now.time).waiting.first { $0.request == number }
  }

  /// Returns why a client's request was waiting, and any new address that the client has not seen.
  func cancel(
    _ number: UInt64, at now: MeshInstant
  ) -> (reason: String, unseen: AllocatedAddress?)? {
    guard let order = orders.removeValue(forKey: number) else { return nil }
    let reason: String =
      book.pendingWrites.problem ?? status(of: number, at: now)?.explanation
      ?? "the allocation was still being stored"
    book.claims[number] = nil
    book.allocator.withEach { $0.cancel(request: number) }
    guard let new = book.pendingWrites.withdraw(number), !order.before.contains(new) else {
      return (reason, nil)
    }
    return (reason, AllocatedAddress(new, holder: AddressOwnerReport.holder(order.holder, of: new)))
  }

  /// Delivers a durable answer. Returns the allocation if a client has received one.
  func finish(
    _ number: UInt64, _ result: Result<IPv4Prefix, AddressError>, _ outbox: inout EventOutbox
  ) -> AllocatedAddress? {
    let claim: (address: IPv4Address, holder: String)? = book.claims.removeValue(forKey: number)
    guard let order = orders.removeValue(forKey: number) else {
      if let claim { record(result, ofClaimTo: claim.address, by: claim.holder) }
      return nil
    }
    let grant: Result<AddressGrant, AddressError> = result.map {
      AddressGrant(address: $0, isNew: !order.before.contains($0))
    }
    outbox.perform(.grant(number, grant.mapError { .address($0) }))
    return try? AllocatedAddress(result.get(), holder: order.holder)
  }

  private func record(
    _ result: Result<IPv4Prefix, AddressError>, ofClaimTo address: IPv4Address, by holder: String
  ) {
    guard case .failure(let error) = result else { return refusals[address] = nil }
    // The owner of the range holds a service's address. This host's ring was outdated.
    if Owner(holder).isService, book.allocator.belongsToPeer(address) { return }
    guard refusals[address] == nil else { return }
    logger.warning("address in doubt", metadata: ["holder": "\(holder)", "problem": "\(error)"])
    switch error {
    case .held, .owned, .unreachable: refusals[address] = error
    default: break
    }
  }

  /// `isGuests` tells whether a local guest has the address. The peer does not say who uses the
  /// address there, so a live migration looks like a duplicate.
  func problems(isGuests: (IPv4Address) -> Bool) -> [Problem] {
    refusals.filter { !book.allocator.isLost($0.key) }.sorted { $0.key < $1.key }
      .map { (address: IPv4Address, error: AddressError) -> String in
        guard case .owned(_, let peer) = error, isGuests(address) else { return error.description }
        return "a guest's address \(address) is also in use on \(peer); if the guest migrates from "
          + "there, detach its port there once it has arrived; otherwise choose another address"
      }
      .coded(.addressInDoubt)
  }
}
