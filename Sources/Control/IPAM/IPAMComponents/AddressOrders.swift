// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import IPAM
internal import IPAMAPI
internal import Inet
internal import Logging
internal import Mesh
internal import Store

/// The requests that the allocators have yet to answer: those of clients, and the claims for
/// addresses that are already in use.
final class AddressOrders {
  /// How long a lenient claim waits for the peer that owns its range.
  private static let claimTimeout: Duration = .seconds(2)

  private struct Pending {
    let order: AddressOrder
    /// The owner's addresses before the request.
    let before: [IPv4Prefix]
    var deadline: MeshInstant?
  }

  private let book: AddressBook
  private let logger: Logger
  private var orders: [UInt64: Pending] = [:]
  private var lastNumber: UInt64 = 0
  /// The addresses in use whose claim was rejected, with the reason.
  private(set) var refusals: [IPv4Address: AddressError] = [:]

  init(_ book: AddressBook, logger: Logger) { (self.book, self.logger) = (book, logger) }

  private func nextNumber() -> UInt64 {
    lastNumber += 1
    return lastNumber
  }

  var deadline: MeshInstant? { orders.values.compactMap(\.deadline).min() }

  /// Throws if the owner cannot be stored, or too many orders wait.
  func check(_ order: AddressOrder) throws(ControlPlaneError) {
    let length: Int = "\(order.owner)".utf8.count
    guard 1...StoreChange.holderLengthMax ~= length else {
      throw .request(
        RequestValidationError(
          "the address owner's name is \(length) bytes long",
          accepted: "1 to \(StoreChange.holderLengthMax) bytes"))
    }
    let count: Int = orders.values.count { $0.order.client == order.client }
    guard count < order.client.rawValue else {
      throw .addressAwaited("\(count) other requests are already waiting")
    }
  }

  /// Returns the ID of the answer for which the order waits.
  func open(_ order: AddressOrder, at now: MeshInstant) -> UInt64 {
    let number: UInt64 = nextNumber()
    orders[number] = Pending(
      order: order, before: book.allocator.addresses(of: order.owner),
      deadline: order.timeout.map(now.advanced))
    return number
  }

  func number(of order: AddressOrder) -> UInt64? { orders.first { $1.order === order }?.key }

  func overdue(at now: MeshInstant) -> [UInt64] {
    orders.filter { $1.deadline.map { $0 <= now } == true }.keys.sorted()
  }

  /// Returns the fixed address that a lenient order gets without an answer. There is none in a
  /// subnet outside the allocation range, and where a loan decides.
  func fallback(of order: AddressOrder) -> AddressGrant? {
    guard order.isLenient, let prefix: IPv4Prefix = order.wanted.certain,
      !book.allocator.rings.contains(where: { $0.subnet.contains(prefix.address) }),
      !book.allocator.isLost(prefix.address)
    else { return nil }
    return AddressGrant(address: prefix, isNew: false)
  }

  /// Lets an order with a fallback wait only for a reachable peer or the disk, and only briefly.
  func shortenWait(of order: AddressOrder, at now: MeshInstant) {
    guard fallback(of: order) != nil, let number: UInt64 = number(of: order) else { return }
    var mayBeGranted: Bool = book.pendingWrites.isWriting
    if case .peer = status(of: number, at: now)?.reason { mayBeGranted = true }
    orders[number]?.deadline = mayBeGranted ? now.advanced(by: Self.claimTimeout) : now
  }

  /// `InterfaceAddressKeeper` repeats the claim of a fallback while a container has the address.
  func fail(_ order: AddressOrder, with error: ControlPlaneError) {
    switch error {
    case .addressAwaited, .address(.owned), .address(.unreachable):
      order.finish(fallback(of: order).map { .success($0) } ?? .failure(error))
    default: order.finish(.failure(error))
    }
  }

  /// Claims an address. Without a `number`, no client waits, and a failure is only reported.
  func claim(_ prefix: IPv4Prefix, for holder: Owner, number: UInt64? = nil, at now: MeshInstant) {
    let number: UInt64 = number ?? nextNumber()
    book.claims[number] = (prefix.address, holder)
    book.allocator.claim(prefix, for: holder, request: number, at: now.time)
  }

  func isClaiming(_ address: IPv4Address) -> Bool {
    book.claims.values.contains { $0.address == address }
  }

  /// Also ends the claims to the address for which no client waits.
  func release(_ address: IPv4Address, of holder: Owner, at now: MeshInstant) {
    refusals[address] = nil
    for (number, claim) in book.claims where orders[number] == nil && claim == (address, holder) {
      book.claims[number] = nil
      book.allocator.withEach { $0.cancel(request: number) }
    }
    book.allocator.release(address, of: holder, at: now.time)
  }

  /// Returns why a request waits for the allocator, if it does.
  private func status(of number: UInt64, at now: MeshInstant) -> AllocatorStatus.PendingRequest? {
    book.allocator.report(at: now.time).waiting.first { $0.request == number }
  }

  /// Fails an order with the reason why it waits. Returns a new address that its client has not
  /// seen.
  func cancel(_ number: UInt64, at now: MeshInstant) -> AllocatedAddress? {
    guard let pending: Pending = orders.removeValue(forKey: number) else { return nil }
    let reason: String =
      book.pendingWrites.problem ?? status(of: number, at: now)?.explanation
      ?? "the allocation was still being stored"
    book.claims[number] = nil
    book.allocator.withEach { $0.cancel(request: number) }
    fail(pending.order, with: .addressAwaited(reason))
    guard let new = book.pendingWrites.withdraw(number), !pending.before.contains(new) else {
      return nil
    }
    return AllocatedAddress(new, holder: pending.order.owner.resolved(at: new.address))
  }

  /// Delivers a durable answer. Returns the allocation if a client has received one.
  func finish(_ number: UInt64, _ result: Result<IPv4Prefix, AddressError>) -> AllocatedAddress? {
    let claim: (address: IPv4Address, holder: Owner)? = book.claims.removeValue(forKey: number)
    guard let pending: Pending = orders.removeValue(forKey: number) else {
      if let claim { record(result, ofClaimTo: claim.address, by: claim.holder) }
      return nil
    }
    do throws(AddressError) {
      let prefix: IPv4Prefix = try result.get()
      let isNew: Bool = !pending.before.contains(prefix)
      pending.order.finish(.success(AddressGrant(address: prefix, isNew: isNew)))
      return AllocatedAddress(prefix, holder: pending.order.owner)
    } catch {
      fail(pending.order, with: .address(error))
      return nil
    }
  }

  private func record(
    _ result: Result<IPv4Prefix, AddressError>, ofClaimTo address: IPv4Address, by holder: Owner
  ) {
    guard case .failure(let error) = result else { return refusals[address] = nil }
    // The owner of the range holds a service's address. This host's ring was outdated.
    if holder.isService, book.allocator.belongsToPeer(address) { return }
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
