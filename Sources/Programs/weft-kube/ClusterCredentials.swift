// SPDX-License-Identifier: Apache-2.0

import APICore
import FoundationEssentials
import HostAPI
import Inet
import MeshAPI
import Posix

/// Ties a node's keys, and the record that its mesh was closed, to one cluster.
///
/// weftd does the same for the store, but these files decide its configuration.
struct ClusterCredentials {
  private static let tagName: String = "cluster-id"
  private static let archivePrefix: String = "reset-"

  var keysDirectory: String = Settings.keysDirectory
  var closedMeshRecord: String = ClosedMeshRecord.defaultPath
  /// Returns the peer name in a certificate's file.
  var certifiedName: (String) throws(KubeError) -> PeerName? = { path throws(KubeError) in
    try DaemonTasks.certifiedName.run(path)
  }

  /// Sets aside what was left by another cluster. Versions before 0.8.0 recorded no cluster, but
  /// their certificate is for a peer name that follows from the cluster.
  func bind(to cluster: String, as peer: PeerName) throws(KubeError) {
    let tag: String = "\(keysDirectory)/\(Self.tagName)"
    let known: String? = Files.text(tag, limit: 256)
    guard known != cluster, Files.exists(keysDirectory) else { return }
    let certificate: String = "\(keysDirectory)/\(KeyFiles.membership)"
    let name: PeerName? = Files.exists(certificate) ? try certifiedName(certificate) : nil
    if known != nil || (name ?? peer) != peer { try setAside() }
    try SystemCalls.replace(tag, with: Data(cluster.utf8), mode: 0o600)
  }

  private func setAside() throws(KubeError) {
    let keys: [String] = Files.entries(of: keysDirectory)
      .filter { $0 != Self.tagName && !$0.hasPrefix(Self.archivePrefix) }
    if !keys.isEmpty {
      var number: Int = 1
      while Files.exists("\(keysDirectory)/\(Self.archivePrefix)\(number)") { number += 1 }
      let archive: String = "\(keysDirectory)/\(Self.archivePrefix)\(number)"
      do {
        try Files.makeDirectory(archive, mode: 0o700)
        for name in keys { try Files.move("\(keysDirectory)/\(name)", to: "\(archive)/\(name)") }
      } catch {
        throw KubeError(
          "the keys of another cluster cannot be moved to \(archive): \(error); check the volumes "
            + "of the pod")
      }
      Log.info("the keys of another cluster are moved to \(archive)")
    }
    try SystemCalls.remove(closedMeshRecord)
  }
}
