// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Store

/// Tells `weft init` and `weft join` whether a stopped host's settings are still in use.
package enum StoreProbe {
  /// Whether the store records a division of the address range. True if the store is unreadable.
  package static func hasAddresses(at path: String) -> Bool {
    guard FileManager.default.fileExists(atPath: path) else { return false }
    guard let (writer, stored) = try? HostReset.openStore(at: path) else { return true }
    writer.close()
    return !stored.ring.isEmpty
  }
}
