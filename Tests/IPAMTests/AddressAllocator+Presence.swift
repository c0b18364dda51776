// SPDX-License-Identifier: Apache-2.0

import Inet
import Presence

@testable import IPAM

extension AddressAllocator {
  /// Changes the allocator's presence table, as the dispatcher would.
  mutating func apply(_ input: PresenceInput, at time: Duration? = nil) {
    var table: PresenceTable = presence
    if table.apply(input, at: time ?? now) != nil { setPresence(table, at: time ?? now) }
  }
}
