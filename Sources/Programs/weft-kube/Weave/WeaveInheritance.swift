// SPDX-License-Identifier: Apache-2.0

import APICore
import FoundationEssentials
import Inet

/// What a node has taken from Weave Net's router, and how far its move has got. Field names are
/// persisted.
struct WeaveInheritance: Codable, Equatable {
  enum Stage: String, Codable {
    /// The node goes back to Weave Net if it is interrupted.
    case trial
    /// The node finishes the move if it is interrupted.
    case committed
    case done
  }

  private static let path: String = "\(Settings.keysDirectory)/weave.json"
  /// The `WeaveMigrationState`, which exists from before the pods are touched.
  static let journalPath: String = "\(Settings.keysDirectory)/weave-journal.json"
  static let passwordPath: String = "\(Settings.keysDirectory)/weave-password"

  /// The peer name under which the router has owned addresses.
  let router: PeerName
  let range: IPv4Prefix
  let mtu: Int?
  let trustedSubnets: [String]
  var stage: Stage = .trial

  static func read() -> WeaveInheritance? {
    try? JSONCoding.decode(Self.self, from: SystemCalls.read(path))
  }

  func write() throws(KubeError) { try SystemCalls.replace(Self.path, withJSON: self) }

  static func remove() throws(KubeError) {
    for file in [journalPath, passwordPath, path] { try SystemCalls.remove(file) }
  }
}

extension SystemCalls {
  /// Replaces a file that only its owner may read.
  static func replace(_ path: String, withJSON value: some Encodable) throws(KubeError) {
    guard let json: Data = try? JSONCoding.compact(value) else {
      throw KubeError("cannot encode \(path): report this as a bug")
    }
    try replace(path, with: json, mode: 0o600)
  }
}
