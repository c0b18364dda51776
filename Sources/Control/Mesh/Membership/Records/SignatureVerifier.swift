// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Remembers the latest valid records for all copies of a roster. A newcomer's credential is judged
/// at several steps of its handshake before it is merged.
final class SignatureVerifier: Sendable {
  private static let recordCountMax: Int = 32

  private let state = Mutex<(valid: [[UInt8]], checkCount: Int)>(([], 0))

  var checkCount: Int { state.withLock { $0.checkCount } }

  func accepts(_ record: SignedRecord) -> Bool {
    state.withLock { state in
      if state.valid.contains(record.bytes) { return true }
      state.checkCount += 1
      guard record.hasValidSignature else { return false }
      if state.valid.count == Self.recordCountMax { state.valid.removeFirst() }
      state.valid.append(record.bytes)
      return true
    }
  }
}
