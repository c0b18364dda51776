// SPDX-License-Identifier: Apache-2.0

import Inet
import Testing

@testable import ControlPlane
@testable import HostComponents

/// Tests the expiry of duplicate-address conflicts.
@Suite struct AddressConflictsTests {
  private func addressConflict(
    _ mac: UInt64, at seconds: UInt64
  ) -> AddressConflicts.ConflictingOwner {
    AddressConflicts.ConflictingOwner(mac: MACAddress(bits: mac), seenAt: seconds)
  }

  @Test func conflictLastsAsLongAsSomebodyAnswers() {
    let address = IPv4Address(bits: 0x0A20_0001)
    var conflicts = AddressConflicts()
    #expect(conflicts.track(held: { _ in true }, now: 100) == [])
    #expect(conflicts.record(address, addressConflict(1, at: 100)) == true)
    #expect(conflicts.record(address, addressConflict(1, at: 101)) == false)
    #expect(conflicts.record(address, addressConflict(2, at: 102)) == true)
    #expect(conflicts.track(held: { _ in true }, now: 103) == [address])
    #expect(conflicts.track(held: { _ in true }, now: 104) == [])
    #expect(conflicts.track(held: { _ in true }, now: 123) == [address])
    #expect(conflicts.addressConflicts.count == 1)
    #expect(conflicts.track(held: { _ in true }, now: 162) == [])
    #expect(conflicts.addressConflicts.isEmpty)
  }

  @Test func addressThatIsGivenBackIsNoConflict() {
    let address = IPv4Address(bits: 0x0A20_0001)
    var conflicts = AddressConflicts()
    _ = conflicts.record(address, addressConflict(1, at: 100))
    #expect(conflicts.track(held: { $0 != address }, now: 101) == [])
    #expect(conflicts.addressConflicts.isEmpty)
  }
}
