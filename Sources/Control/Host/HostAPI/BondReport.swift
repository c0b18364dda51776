// SPDX-License-Identifier: Apache-2.0

/// The status of a bond of DPDK devices.
package struct BondReport: Codable, Sendable, Equatable {
  package struct Member: Codable, Sendable, Equatable {
    /// A PCI address, or the name of a virtual device.
    package var device: String
    /// `active`, `backup`, `negotiating`, `down` or `missing`.
    package var state: String

    package init(device: String, state: String) {
      self.device = device
      self.state = state
    }
  }

  /// `active-backup` or `lacp`.
  package var mode: String
  /// Empty while the bond is closed.
  package var members: [Member]

  package init(mode: String, members: [Member]) {
    self.mode = mode
    self.members = members
  }
}
