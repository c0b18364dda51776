// SPDX-License-Identifier: Apache-2.0

import APICore
import FoundationEssentials
import MeshAPI
import Posix

/// The files beside weftd's configuration that change while the pod runs.
struct MemberFiles {
  /// The node's private key, which outlasts its pods and its store.
  static let keyPath: String = "\(Settings.keysDirectory)/node.key"

  /// `mesh.members_file`.
  let listPath: String
  private let folder: String

  init(_ settings: Settings) {
    let path: String = settings.daemonFile
    let stem: String = path.hasSuffix(".toml") ? String(path.dropLast(5)) : path
    listPath = "\(stem).members"
    folder = "\(stem).d"
  }

  /// The part of the configuration that admits hosts without a key.
  private var exceptionPath: String { "\(folder)/keyless-hosts.toml" }

  var usesKeys: Bool { Files.exists(listPath) }
  var acceptsKeylessHosts: Bool { Files.exists(exceptionPath) }

  func write(_ list: MemberList) throws(KubeError) {
    try SystemCalls.replace(listPath, with: Data(list.text.utf8), mode: 0o644)
  }

  /// Admits the hosts that have a password, or without one any host.
  func acceptKeylessHosts(withPasswordAt path: String?) throws(KubeError) {
    let line: String =
      path.map { "password_file = \(TOMLString.quoted($0))" } ?? "accept_open_peers = true"
    // Writing the file reports a failure.
    try? Files.makeDirectory(folder, mode: 0o755)
    try SystemCalls.replace(exceptionPath, with: Data("[mesh]\n\(line)\n".utf8), mode: 0o644)
  }

  func requireKeys() throws(KubeError) { try SystemCalls.remove(exceptionPath) }

  func remove() throws(KubeError) {
    try requireKeys()
    try SystemCalls.remove(listPath)
  }
}
