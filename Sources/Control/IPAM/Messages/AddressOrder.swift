// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Inet

/// A request to the allocator, which holds its result once that is durable.
package final class AddressOrder {
  /// Who waits for an order. The raw value limits the orders that wait at once.
  package enum Client: Int {
    /// Each waiting request holds an API connection, so this stays below the API's limit.
    case request = 200
    case reconciler = 4096
  }

  /// How many allocated addresses may turn out to be in use before a request fails.
  package static let conflictCountMax: Int = 64

  package let wanted: AddressArgument
  package let owner: Owner
  package let client: Client
  /// Nil waits indefinitely.
  package let timeout: Duration?
  /// Whether a fixed address may be used although the peer that owns its range does not answer, or
  /// holds a possibly stale lease. Only ARP then detects conflicts.
  package let isLenient: Bool
  package private(set) var result: Result<AddressGrant, ControlPlaneError>?
  /// Runs while the allocator is at work, and so must not call any component.
  package var onResult: ((Result<AddressGrant, ControlPlaneError>) -> Void)?

  package init(
    _ wanted: AddressArgument, for owner: Owner, client: Client, timeout: Duration?,
    isLenient: Bool = false
  ) {
    (self.wanted, self.owner, self.client) = (wanted, owner, client)
    (self.timeout, self.isLenient) = (timeout, isLenient)
  }

  package func finish(_ result: Result<AddressGrant, ControlPlaneError>) {
    self.result = result
    onResult?(result)
  }
}

extension AddressArgument {
  /// Puts the fixed addresses first, so that no allocation takes one. Nil is the default subnet.
  package static func list(_ addresses: [IPv4Prefix], _ subnets: [IPv4Prefix?]) -> [Self] {
    addresses.map(address) + subnets.map { $0.map(subnet) ?? .defaultSubnet }
  }
}

/// The result of an address allocation.
package struct AddressGrant: Equatable {
  package let address: IPv4Prefix
  /// False if the owner already held the address.
  package let isNew: Bool

  package init(address: IPv4Prefix, isNew: Bool) {
    self.address = address
    self.isNew = isNew
  }
}
