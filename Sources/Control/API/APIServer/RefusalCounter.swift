// SPDX-License-Identifier: Apache-2.0

package import APICore
import Synchronization

/// Counts the API's refusals since the daemon's start.
package final class RefusalCounter: Sendable {
  private let byCode: Mutex<[RefusalCode: UInt64]> = Mutex([:])

  package init() {}

  package var counts: [RefusalCode: UInt64] { byCode.withLock { $0 } }

  func record(_ code: RefusalCode) { byCode.withLock { $0[code, default: 0] += 1 } }
}
