// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import Synchronization

/// Passes the transport's inputs to the actor in batches.
///
/// Only one batch waits in the actor's queue, so that a backlog of gossip does not delay heartbeats
/// and API requests. Late heartbeats would end connections, which causes more gossip. The
/// transport's flow control bounds the backlog.
final class MeshInputQueue: Sendable {
  static let batchLengthMax: Int = 32

  private let inputs = Mutex<[MeshInput]>([])

  /// Returns true if the caller must schedule a call of `takeBatch`.
  func append(_ input: MeshInput) -> Bool {
    inputs.withLock { inputs in
      inputs.append(input)
      return inputs.count == 1
    }
  }

  /// Removes the oldest inputs. With `hasMore`, the caller must schedule another call.
  func takeBatch() -> (inputs: [MeshInput], hasMore: Bool) {
    inputs.withLock { inputs in
      let batch = [MeshInput](inputs.prefix(Self.batchLengthMax))
      inputs.removeFirst(batch.count)
      return (batch, !inputs.isEmpty)
    }
  }
}
