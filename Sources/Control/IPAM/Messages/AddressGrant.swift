// SPDX-License-Identifier: Apache-2.0

package import Inet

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
