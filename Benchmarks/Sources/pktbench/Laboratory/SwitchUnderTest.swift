// SPDX-License-Identifier: Apache-2.0

import Workloads

/// A switch implementation that forwards between a testbed's two ports.
protocol SwitchUnderTest {
  var bench: ForwardingTestbed { get }
  /// Resumes a switch suspended by `rest`.
  func wake() throws
  /// Throws unless a frame of each flow arrives intact. The switch must be awake.
  func prove() throws
  /// Suspends a busy-polling switch so that it does not disturb other measurements.
  func rest() throws
  /// Takes one sample. The switch must be awake.
  func sample(_ load: OfferedLoad) throws -> Sample
  func close()
}

extension SwitchUnderTest {
  func wake() throws {}
  func prove() throws { try bench.prove() }
  func rest() throws {}

  /// Wakes the switch for the duration of `body`.
  func awake<Value>(_ body: () throws -> Value) throws -> Value {
    try wake()
    let result = Result { try body() }
    try rest()
    return try result.get()
  }
}

/// Which way frames go through the host under test.
enum TrafficDirection: String, Sendable {
  /// From a container into VXLAN on the wire.
  case encap
  /// From the wire out of VXLAN to a container.
  case decap
  /// From a container to another one of the same host.
  case bridge
}
