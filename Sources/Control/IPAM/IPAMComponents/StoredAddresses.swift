// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import FoundationEssentials
package import IPAM
internal import Inet
package import Store

// Persistence of the allocator's state. Ring rows are JSON, whose format is pinned by a test.

extension StoreChange {
  package init(_ change: AllocatorStateChange) {
    switch change {
    case .held(let prefix, let holder): self = .held(prefix, holder: holder)
    case .released(let address): self = .released(address)
    case .ring(let change):
      // Encoding should not fail. If it does, the next start rejects the empty row instead of
      // treating it as deleted.
      let row = change.row.map { row in Array((try? JSONCoding.compact(row)) ?? Data()) }
      self = .ring(key: change.key, row)
    }
  }
}

extension SavedAllocatorState {
  /// Loads the stored IPAM state. An undecodable row throws rather than resetting the ring.
  package init(_ stored: StoredState, from path: String) throws(StoreError) {
    self.init()
    for (key, bytes) in stored.ring {
      do {
        rows[key] = try JSONCoding.decode(PersistedRingRow.self, from: .init(bytes))
      } catch {
        throw .damaged(path, "row \"\(key)\" of the ring cannot be read")
      }
    }
    for held in stored.held {
      self.held[held.address.address] = IPAM.AllocatedAddress(held.address, holder: held.holder)
    }
  }
}
