// SPDX-License-Identifier: Apache-2.0

import Dataplane
package import SimulatedPorts

extension MemoryPort {
  package func arrive(_ bytes: [UInt8]) -> Bool { arrive(bytes.span) }

  /// Drains the TX ring and returns its frames, oldest first.
  package func takeSent() -> [[UInt8]] {
    var sent: [[UInt8]] = []
    transmit { frame in sent.append(frame.indices.map { frame[$0] }) }
    return sent
  }
}
