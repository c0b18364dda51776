// SPDX-License-Identifier: Apache-2.0

/// The cause of a refusal. docs/reference/codes.md explains each; released raw values stay.
package enum RefusalCode: String, CaseIterable, Codable, Sendable {
  case invalidRequest = "invalid_request"
  case bodyTooLong = "body_too_long"
  case unsupported
  case forbidden
  case notFound = "not_found"
  case notAttached = "not_attached"
  case featureDisabled = "feature_disabled"
  case alreadyAttached = "already_attached"
  case configuredPort = "configured_port"
  case declaredInFile = "declared_in_file"
  case nameRejected = "name_rejected"
  case nameTaken = "name_taken"
  case addressTaken = "address_taken"
  case macTaken = "mac_taken"
  case portTaken = "port_taken"
  case subnetUnavailable = "subnet_unavailable"
  case limitReached = "limit_reached"
  case inUse = "in_use"
  case hostReset = "host_reset"
  case hostRemoved = "host_removed"
  case conflict
  case addressPending = "address_pending"
  case notSaved = "not_saved"
  case busy
  case timedOut = "timed_out"
  case stopping
  case unavailable
  case failed
  case unknown

  /// A code of a later version becomes `unknown`.
  package init(from decoder: any Decoder) throws {
    let text: String = try decoder.singleValueContainer().decode(String.self)
    self = Self(rawValue: text) ?? .unknown
  }
}
