// SPDX-License-Identifier: Apache-2.0

package import APICore
internal import Components
package import Config
internal import IPAMAPI
package import Inet
internal import Mesh
package import MeshAPI
package import MeshComponents
internal import Presence
internal import Replication

/// The hosts that a cluster query can address.
package struct ClusterHosts: Sendable {
  package let local: PeerName
  package let connected: Set<PeerName>
  /// This host, its connected or restarting peers, and hosts that are members or own addresses.
  package let all: [PeerReference]
  /// The peers that frames reach, also while their daemons are being replaced.
  package let forwarding: Set<PeerName>
  /// The peers that have stopped answering under traffic.
  package let silent: Set<PeerName>
  /// For how long frames have not reached each host that is not `forwarding`, if that is known.
  package let outages: [PeerName: Duration]

  /// This host, and the connected peers that answer.
  package var living: Set<PeerName> { connected.subtracting(silent).union([local]) }
}

// The mesh as the transport of cluster queries.
extension ControlPlane {
  /// Has a single consumer.
  package var queryInbox: AsyncStream<QueryInbox.Item> { dispatcher.queries.items }

  /// Whether every peer needs a key or a password.
  package var isMeshAuthenticated: Bool { dispatcher.peers?.requiresEncryption == true }

  /// `metrics.peer_limit`.
  package var metricsPeerCountMax: Int? { dispatcher.options.config.metrics.peerCountMax }

  package var peerAccess: PeerAccess { dispatcher.options.config.api.peerAccess }

  /// A limited host lists only itself.
  package var limitedHostReports: [LimitedHostReport] {
    dispatcher.cluster.replicator.limitedHostReports
  }

  /// Throws if one of these host names or peer names refers to a remote limited host.
  package func requireFullMembers(_ words: [String]) throws(RequestValidationError) {
    for host in limitedHostReports where !host.local {
      guard
        words.contains(host.nickname)
          || words.compactMap({ PeerName($0) }).contains(where: { $0 == host.name })
      else { continue }
      throw RequestValidationError(
        "\(host.nickname) is a limited host, and limited hosts are not asked", field: "hosts",
        accepted: "a full member, or run the command on \(host.nickname)")
    }
  }

  package nonisolated func sendQueryMessage(_ payload: [UInt8], to peer: PeerName) {
    enqueue {
      $0.changeUnlessStopping {
        $1.send(.peers(.sendGossip($0.queries.channel(to: peer), payload, to: .peer(peer))))
      }
    }
  }

  package func clusterHosts() -> ClusterHosts {
    let options: ControlPlaneOptions = dispatcher.options
    let local: PeerName = options.mesh?.name ?? .unknown
    let presence: PresenceTable = dispatcher.presence
    let connected: Set<PeerName> = presence.connected.subtracting([local])
    var nicknames: [PeerName: String] = [:]
    for share in allocationReport()?.shares ?? [] where share.count > 0 {
      nicknames[share.owner.name] = share.owner.nickname
    }
    for host in dispatcher.knownHosts(in: MeshReport()) ?? [] where host.state == .member {
      nicknames[host.name] = host.nickname
    }
    for peer in presence.present {
      let current: String = dispatcher.peers?.nickname(of: peer) ?? ""
      nicknames[peer] = current.isEmpty ? nicknames[peer] ?? "" : current
    }
    nicknames[local] = options.mesh?.nickname ?? options.hostName
    return ClusterHosts(
      local: local, connected: connected, all: nicknames.map(PeerReference.init(name:nickname:)),
      forwarding: Set(nicknames.keys.filter(presence.forwards)), silent: presence.silent,
      outages: presence.outages(at: dependencies.clock().time))
  }
}
