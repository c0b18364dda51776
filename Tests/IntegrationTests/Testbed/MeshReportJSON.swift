// SPDX-License-Identifier: Apache-2.0

import Foundation

/// The JSON report of a Weft host or Weave router. Field names follow Weave.
struct MeshReportJSON: Decodable {
  struct Router: Decodable {
    struct Peer: Decodable {
      struct Connection: Decodable {
        let Name: String
        let Address: String
        let Outbound: Bool
        let Established: Bool
      }

      let Name: String
      let NickName: String
      let UID: UInt64
      let ShortID: UInt16
      let Version: UInt64
      let Connections: [Connection]?
    }

    struct Unicast: Decodable, Hashable {
      let Dest: String
      let Via: String
    }

    struct Broadcast: Decodable {
      let Source: String
      let Via: [String]?
    }

    struct Connection: Decodable {
      struct Attributes: Decodable {
        let name: String?
      }

      let Address: String
      let Outbound: Bool
      let State: String
      let Info: String
      let Attrs: Attributes?
    }

    let Name: String
    let Encryption: Bool
    let Peers: [Peer]
    let UnicastRoutes: [Unicast]
    let BroadcastRoutes: [Broadcast]
    let Connections: [Connection]?
    let Targets: [String]?
    let TerminationCount: UInt64

    /// Whether the unicast route to host `peer` goes through host `other`.
    func reaches(_ peer: Int, via other: Int) -> Bool {
      UnicastRoutes.contains(Unicast(Dest: MeshBed.name(peer), Via: MeshBed.name(other)))
    }

    var establishedPeers: Set<String> {
      let own = Peers.first { $0.Name == Name }
      return Set((own?.Connections ?? []).filter(\.Established).map(\.Name))
    }
  }

  let router: Router

  private enum CodingKeys: String, CodingKey {
    case router = "Router"
  }
}
