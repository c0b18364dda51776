// SPDX-License-Identifier: Apache-2.0

package import APICore
package import FoundationEssentials
package import HTTPServer
package import Inet
package import NIOHTTP1
package import Queries

/// The mesh, the store and the socket file, as the daemon supplies them.
package protocol DiscoveryEnvironment: Sendable {
  var socketPath: String { get }
  /// Why nothing listens at `socketPath` although `serve` runs.
  var outage: String? { get }
  /// Whether another process listens at `socketPath`.
  var isTakenOver: Bool { get }

  func hosts() async -> DiscoveryHosts
  /// The names of the cluster's named networks, by subnet.
  func networkNames() async -> [IPv4Prefix: String]
  /// Returns the JSON of a peer's response.
  func ask(_ host: PeerName, _ request: RemoteRequest) async -> Result<Data, HostFailure>
  /// Replaces the stored record; nil deletes it.
  func save(_ record: SavedDiscovery?) async throws
  /// Listens at `socketPath` until the task is cancelled.
  func serve(_ route: @escaping @Sendable (HTTPRequestHead) -> RequestHandler) async
}

extension DiscoveryEnvironment {
  func call<Input, Output>(
    _ request: APIRequest<Input, Output>, _ input: Input, on host: PeerName
  ) async -> Result<Output, HostFailure> {
    let remote: RemoteRequest
    do { remote = try ClusterQuery(request, input, hosts: nil).request(for: host) } catch {
      return .failure(HostFailure(.failed, "cannot be asked: \(error)"))
    }
    return await ask(host, remote).flatMap { json in
      Result { try request.output.decode(json) }.mapError { _ in .unreadable }
    }
  }
}

/// The hosts of the cluster at one moment.
package struct DiscoveryHosts: Sendable {
  package enum Presence: Sendable {
    case connected
    /// The daemon is away, but frames still reach the host's containers.
    case restarting
    /// Frames do not reach the host.
    case absent
  }

  let local: PeerName
  /// Includes this host.
  let all: [PeerReference: Presence]
  /// For how long each host has been absent. An absent host without an entry is gone.
  let outages: [PeerName: Duration]

  package init(local: PeerName, all: [PeerReference: Presence], outages: [PeerName: Duration] = [:])
  {
    (self.local, self.all, self.outages) = (local, all, outages)
  }
}

/// What the socket remembers between runs. Labels are never stored.
package struct SavedDiscovery: Codable, Equatable, Sendable {
  package static let recordName: String = "socket"

  /// The networks of `weft discovery enable`.
  var networks: [String] = []
  /// The hosts that had containers in the last list; nil before the first list.
  var hosts: [PeerName]?
}
