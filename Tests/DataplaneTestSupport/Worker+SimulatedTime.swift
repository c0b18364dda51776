// SPDX-License-Identifier: Apache-2.0

@testable public import Dataplane

extension Worker {
  /// Sets the time by which relayed floods and unresolved frames expire, for simulations. Assumes a
  /// clock of 2 GHz.
  public mutating func simulateTime(nanoseconds: UInt64) {
    output.simulatedTicks = nanoseconds &* 2
  }
}
