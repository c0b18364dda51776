// SPDX-License-Identifier: Apache-2.0

package import Inet

/// A peer's unique name and human-readable nickname.
package struct PeerReference: Codable, Sendable, Hashable {
  package var name: PeerName
  /// Empty if unknown.
  package var nickname: String

  /// The nickname or, if that is unknown, the name.
  package var title: String { nickname.isEmpty ? name.description : nickname }

  package init(name: PeerName, nickname: String) {
    self.name = name
    self.nickname = nickname
  }
}
