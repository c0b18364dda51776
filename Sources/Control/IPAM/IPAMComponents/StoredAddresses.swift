// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import FoundationEssentials
package import IPAM
internal import Inet
package import Store

// Persistence of the allocator's state. Ring rows are JSON, whose format is pinned by a test.

extension StoreChange {
  package init(_ change: AllocatorStateChange) {
    switch change {
    case .held(let prefix, let holder): self = .held(prefix, holder: "\(holder)")
    case .released(let address): self = .released(address)
    case .ring(let change):
      // Encoding should not fail. If it does, the next start rejects the empty row instead of
      // treating it as deleted.
      let row = change.row.map { row in Array((try? JSONCoding.compact(row)) ?? Data()) }
      self = .ring(key: change.key, row)
    }
  }
}

extension StoreChange {
  /// The rows of other rings than the allocation range's are records, which older versions ignore.
  init(_ change: AllocatorStateChange, of ring: SubnetRingID?) {
    if let ring, case .ring(let change) = change {
      self.init(.subnetRing, "\(ring) \(change.key)", change.row)
    } else {
      self.init(change)
    }
  }
}

extension StoredState {
  /// Returns the rows of the rings outside the allocation range.
  package func subnetRings(
    from path: String
  ) throws(StoreError) -> [SubnetRingID: [String: PersistedRingRow]] {
    var rings: [SubnetRingID: [String: PersistedRingRow]] = [:]
    let rows: [String: PersistedRingRow] = try records(.subnetRing, from: path)
    for (name, row) in rows {
      let parts: [String] = name.split(separator: " ", maxSplits: 1).map(String.init)
      guard parts.count == 2, let ring = SubnetRingID(parts[0]) else {
        throw .damaged(path, "the subnet ring \"\(name)\" cannot be read")
      }
      rings[ring, default: [:]][parts[1]] = row
    }
    return rings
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
      let owner = Owner(held.holder)
      self.held[held.address.address] = IPAM.AllocatedAddress(held.address, holder: owner)
    }
  }
}
