// SPDX-License-Identifier: Apache-2.0

import Components
import Inet
import Testing

@testable import ControlPlane

extension FileCluster {
  /// Submits what a command asks for, and waits for the outcome.
  @discardableResult
  func command(_ content: Intent.Content, on number: Int) throws -> [IPv4Prefix] {
    let intent = try host(number).intents.submit(content)
    world.settle(world.machines[number])
    for _ in 0..<800 where intent.outcome == nil { world.pass(.milliseconds(50)) }
    return try #require(intent.outcome).get()
  }
}
