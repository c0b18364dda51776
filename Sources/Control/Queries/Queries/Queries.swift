// SPDX-License-Identifier: Apache-2.0

// API requests that travel through the mesh to other hosts (docs/internals/queries.md).
//
// `QueryClient` and `QueryServer` are the two pure halves of the protocol, and exchange
// `QueryMessage` values. `QueryExchange` runs both. `ClusterQuery` and `HostAnswer` are the API's
// types.

/// The protocol's limits. Lengths are in bytes.
///
/// Time is counted in ticks, so that a stalled host does not blame its peers for the lost time.
enum QueryLimits {
  static let tick: Duration = .milliseconds(250)
  static let deadlineTicks: Int = 100

  static let requestLength: Int = 16 << 10
  static let responseLength: Int = 16 << 20
  /// For all responses that a client or a server holds.
  static let memory: Int = 40 << 20
  /// All hosts send their first chunks at the same time.
  static let firstChunkLength: Int = 1 << 10
  static let chunkLength: Int = 64 << 10
  /// The data that a client has fetched but not yet received. Gossip pauses at eight times as much.
  static let window: Int = 256 << 10
}
