// SPDX-License-Identifier: Apache-2.0

/// The findings of `weft why` that matter when several hosts' findings are merged.
package enum FindingCode: String, CaseIterable, Codable, Sendable {
  case otherHosts = "other_hosts"
  case noTraffic = "no_traffic"
  case notListening = "not_listening"
  case listensNow = "listens_now"
  case unknown

  /// A code of a later version becomes `unknown`.
  package init(from decoder: any Decoder) throws {
    let text: String = try decoder.singleValueContainer().decode(String.self)
    self = Self(rawValue: text) ?? .unknown
  }
}
