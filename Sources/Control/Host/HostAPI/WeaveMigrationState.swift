// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The state that a stopped Weave Net left on a host, excluding its password. `weft` and `weftd`
/// each fill in a part, and the file is kept for rollback.
package struct WeaveMigrationState: Codable, Sendable, Equatable {
  /// A veth pair between the Weave bridge and a container.
  package struct Container: Codable, Sendable, Equatable {
    /// Both veth ends and the container's namespace.
    package var pair: AttachmentReport
    /// The original MTU.
    package var mtu: Int
    /// Whether the bridge port was in hairpin mode.
    package var hasHairpin: Bool

    package init(_ pair: AttachmentReport, mtu: Int, hasHairpin: Bool) {
      (self.pair, self.mtu, self.hasHairpin) = (pair, mtu, hasHairpin)
    }
  }

  /// A running Docker container.
  package struct RunningContainer: Codable, Sendable, Equatable {
    /// The short container ID.
    package var identifier: String
    /// The network namespace's /proc path and Docker's sandbox path for it.
    package var namespace: String, sandbox: String

    package init(identifier: String, namespace: String, sandbox: String) {
      (self.identifier, self.namespace, self.sandbox) = (identifier, namespace, sandbox)
    }
  }

  /// The name of Weave Net's Linux bridge.
  package static let bridge: String = "weave"

  /// The path of the Weave router's database.
  package var dataPath: String?
  /// The mesh listen port.
  package var port: Int = 6783
  /// The maximum container MTU after migration.
  package var mtu: Int?
  /// All running Docker containers.
  package var known: [RunningContainer] = []
  /// The Weave router's peer name.
  package var name: PeerName?
  /// The Weave router's dial targets.
  package var peers: [String] = []
  /// The Weave router's allocation range.
  package var range: IPv4Prefix?
  /// The host's own addresses on the bridge.
  package var exposed: [IPv4Prefix] = []
  /// The containers attached to the bridge.
  package var containers: [Container] = []
  /// Bridge ports that are not migrated.
  package var strays: [String] = []
  /// Leftover tunnel devices that hold UDP ports.
  package var tunnels: [String] = []
  /// True on a Kubernetes node, whose containers are pods and whose ring comes from the peers.
  package var isNode: Bool?

  package init() {}
}
