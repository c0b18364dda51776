// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
package import IPAM
internal import Inet
internal import Reports
package import Store

// How what the allocator remembers is written down. A row of the ring is JSON; its form is part of
// what is stored, and a test holds it.

extension StoreChange {
  package init(_ change: AddressChange) {
    switch change {
    case .held(let prefix, let holder): self = .held(prefix, holder: holder)
    case .released(let address): self = .released(address)
    case .ring(let change):
      // Numbers and texts can always be written. If not, the next start refuses an empty row, and
      // does not take it for one that was deleted.
      let row = change.row.map { row in Array((try? JSONCoding.compact(row)) ?? Data()) }
      self = .ring(key: change.key, row)
    }
  }
}

extension SavedAddresses {
  /// Takes what a store holds; a row that means nothing is an error, not a new beginning.
  package init(_ stored: StoredState, from path: String) throws(StoreError) {
    self.init()
    for (key, bytes) in stored.ring {
      do {
        rows[key] = try JSONCoding.decode(RingRow.self, from: .init(bytes))
      } catch {
        throw .damaged(path, "row \"\(key)\" of the ring cannot be read")
      }
    }
    for held in stored.held {
      self.held[held.address.address] = IPAM.AllocatedAddress(held.address, holder: held.holder)
    }
  }
}
