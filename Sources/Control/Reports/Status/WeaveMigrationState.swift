// SPDX-License-Identifier: Apache-2.0

package import Inet

/// What a stopped Weave Net has left on a host, without its secret.
///
/// `weft` and `weftd` fill it in together. It stays on the disk, as the way back.
package struct WeaveMigrationState: Codable, Sendable, Equatable {
  /// A pair between the bridge and a container.
  package struct Container: Codable, Sendable, Equatable {
    /// Both ends and the namespace.
    package var pair: AttachmentReport
    /// The MTU that it had.
    package var mtu: Int
    /// Whether the bridge sent its frames back to it.
    package var hasHairpin: Bool

    /// Describes a pair.
    package init(_ pair: AttachmentReport, mtu: Int, hasHairpin: Bool) {
      (self.pair, self.mtu, self.hasHairpin) = (pair, mtu, hasHairpin)
    }
  }

  /// A running container, as Docker knows it.
  package struct RunningContainer: Codable, Sendable, Equatable {
    /// As `docker ps` shows it.
    package var identifier: String
    /// Its namespace by its first process, and by Docker's own path.
    package var namespace: String, sandbox: String

    /// Describes a container.
    package init(identifier: String, namespace: String, sandbox: String) {
      (self.identifier, self.namespace, self.sandbox) = (identifier, namespace, sandbox)
    }
  }

  /// What `weftd` does with a file that has this value.
  package enum Step: String, Sendable {
    /// Prints it, filled in.
    case survey
    /// Makes containers and addresses Weft's.
    case take
    /// Undoes as much of that as was done.
    case giveBack = "give-back"
  }

  /// The name of the bridge.
  package static let bridge: String = "weave"

  /// The router's file.
  package var dataPath: String?
  /// The port of the mesh.
  package var port: Int = 6783
  /// What containers have at most from now on.
  package var mtu: Int?
  /// What Docker runs.
  package var known: [RunningContainer] = []
  /// The router's name.
  package var name: PeerName?
  /// Whom it dialled.
  package var peers: [String] = []
  /// What it gave addresses of.
  package var range: IPv4Prefix?
  /// The host's own addresses on the bridge.
  package var exposed: [IPv4Prefix] = []
  /// What is on the bridge.
  package var containers: [Container] = []
  /// Ports of the bridge that are not taken over.
  package var strays: [String] = []
  /// Devices of the kernel that keep UDP ports.
  package var tunnels: [String] = []

  /// Nothing.
  package init() {}
}
