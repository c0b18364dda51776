// SPDX-License-Identifier: Apache-2.0

import Inet

/// A message from the client of `pktbench cluster` to its server.
enum ClusterRequest: Codable, Equatable {
  /// Answered by a `ClusterHost`.
  case hello
  /// Answered by `true`, after which the client opens the streams.
  case start(streams: Int, isServerSending: Bool)
  /// Answered by the `HostLoad` since the last such request.
  case read
  /// Answered by `true`.
  case stop

  static let port: UInt16 = 5001
  static let streamPort: UInt16 = 5002
  static let streamCounts: ClosedRange<Int> = 1...256
}

/// The host at one end of `pktbench cluster`.
struct ClusterHost: Codable, Equatable {
  var name: String
  /// Nil without a mesh.
  var peer: PeerName?
}
