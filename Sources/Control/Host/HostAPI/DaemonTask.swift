// SPDX-License-Identifier: Apache-2.0

package import Inet
package import MeshAPI

/// Work that `weft` or `weft-kube` hands to a short-lived `weftd --task NAME`, because they link
/// neither netlink, SQLite nor a cryptographic library. Input and output are JSON on the standard
/// streams.
///
/// All programs come from one build, so tasks may change between versions.
package struct DaemonTask<Input: Codable, Output: Codable>: Sendable {
  package let name: String
  /// What `weft` prints before the task's own message.
  package let failure: String
}

package enum DaemonTasks {
  /// The input or output of a task that has none.
  package struct Empty: Codable {
    package init() {}
  }

  package struct WeaveJournal: Codable {
    /// The file with the `WeaveMigrationState`.
    package let path: String
    /// weftd's configuration file, if there is one.
    package let configuration: String?

    package init(path: String, configuration: String? = nil) {
      (self.path, self.configuration) = (path, configuration)
    }
  }

  /// Takes the path of a configuration file, as does `checkMeshSecurity`.
  package static let checkHost = DaemonTask<String, [HostCheckResult]>(
    name: "check-host", failure: "cannot check the host:")
  package static let checkMeshSecurity = DaemonTask<String, [HostCheckResult]>(
    name: "check-mesh-security", failure: "cannot check the mesh:")
  /// Takes the paths of files and folders.
  package static let checkFiles = DaemonTask<[String], FileCheckReport>(
    name: "check-files", failure: "cannot check the files:")
  /// `packaging/stage` runs this task too.
  package static let configurationSchema = DaemonTask<Empty, JSONValue>(
    name: "configuration-schema", failure: "cannot generate the schema:")
  /// Takes the path of a store.
  package static let hasAddresses = DaemonTask<String, Bool>(
    name: "has-addresses", failure: "cannot examine the store")
  /// Removes a kernel fast path that a killed weftd has left.
  package static let endLease = DaemonTask<Empty, Empty>(
    name: "end-lease", failure: "cannot remove the fast path:")
  package static let keys = DaemonTask<KeyTask, KeyTask.Result>(
    name: "keys", failure: "weftd cannot process keys: install the same version of weft and weftd")
  /// Takes the path of a host's file `membership`. The output is nil if that is damaged.
  package static let certifiedName = DaemonTask<String, PeerName?>(
    name: "certified-name", failure: "cannot read the certificate:")
  /// Takes the path of a `mesh.key_file`, creates a missing file, and returns the public key.
  package static let publicKey = DaemonTask<String, [UInt8]>(
    name: "public-key", failure: "cannot make a key:")

  /// Describes the containers of a Weave Net that may be running.
  package static let previewWeave = DaemonTask<Empty, WeaveMigrationState>(
    name: "preview-weave", failure: "cannot examine Weave Net:")
  /// Inspects a Weave Net host and completes the state.
  package static let surveyWeave = DaemonTask<WeaveMigrationState, WeaveMigrationState>(
    name: "survey-weave", failure: "cannot migrate from Weave Net (--no-weave skips the migration):"
  )
  /// Moves the containers and addresses to Weft.
  package static let takeOverWeave = DaemonTask<WeaveJournal, Empty>(
    name: "take-over-weave",
    failure: "cannot migrate from Weave Net (--no-weave skips the migration):")
  /// Deletes Weave Net's bridge, after which there is no rollback.
  package static let removeWeaveBridge = DaemonTask<Empty, Empty>(
    name: "remove-weave-bridge", failure: "cannot remove the bridge of Weave Net:")
  /// Rolls back a complete or partial migration.
  package static let giveBackToWeave = DaemonTask<WeaveJournal, Empty>(
    name: "give-back-to-weave",
    failure:
      "the rollback to Weave Net is incomplete; fix this error and run 'weft stop --to-weave':")
}
