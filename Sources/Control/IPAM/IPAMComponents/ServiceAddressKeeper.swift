// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import IPAM
internal import IPAMAPI
internal import Inet
internal import Mesh

/// Holds the addresses of the cluster's services that this host could otherwise give out.
///
/// A service outlives the host that created it. Its address passes to the heir of that host's
/// range, or to its lender.
struct ServiceAddressKeeper {
  private let book: AddressBook
  private let orders: AddressOrders
  /// By the name of the service.
  private var addresses: [String: IPv4Prefix] = [:]

  init(_ book: AddressBook, _ orders: AddressOrders) { (self.book, self.orders) = (book, orders) }

  /// Nil stands for a service that was removed.
  mutating func update(_ changes: [String: IPv4Prefix?], at now: MeshInstant) {
    for (name, prefix) in changes {
      let holder: Owner = .service(name)
      if let old = addresses[name], old != prefix, book.allocator.holder(of: old.address) == holder
      {
        orders.release(old.address, of: holder, at: now)
      }
      addresses[name] = prefix
    }
  }

  func claimFree(at now: MeshInstant) {
    for (name, prefix) in addresses
    where book.allocator.isFree(prefix.address) && !orders.isClaiming(prefix.address) {
      orders.claim(prefix, for: .service(name), at: now)
    }
  }

  /// A retired host may bring back a service whose address has been given out meanwhile.
  var problems: [Problem] {
    addresses.compactMap { name, prefix in
      guard let holder = book.allocator.holder(of: prefix.address), !holder.isService,
        book.allocator.wasLent(prefix.address)
      else { return nil }
      return "the service \(name) and \(ContainerNamespace.label("\(holder)")) both have "
        + "\(prefix.address); remove the service, and create it again"
    }.sorted().coded(.addressDuplicated)
  }
}
