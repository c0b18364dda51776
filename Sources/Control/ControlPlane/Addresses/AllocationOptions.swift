// SPDX-License-Identifier: Apache-2.0

package import IPAM

extension ControlPlane {
  /// What the configuration says of the addresses that are given out.
  package struct AllocationOptions: Sendable, Equatable {
    /// The range, and how it is divided.
    package var settings: AddressAllocator.Settings
    /// Why this host gives out none all the same; nil if it does.
    package var obstacle: String?
    /// Whether the range may be somebody else's network; a store that fails later changes nothing
    /// about that.
    let isRangeInDoubt: Bool

    /// Puts options together.
    package init(settings: AddressAllocator.Settings, obstacle: String? = nil) {
      self.settings = settings
      self.obstacle = obstacle
      isRangeInDoubt = obstacle != nil
    }
  }
}
