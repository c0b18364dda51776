// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials

extension API {
  package static let listHosts = APIRequest<Void, [HostReport]>(
    .get, "/membership/hosts", input: .empty, output: .json,
    summary: "Lists the cluster's hosts. Waits up to 1 s for each member to report its state.",
    waitTime: { _ in .seconds(1) })

  package static let listInvitations = APIRequest<Void, [InvitationReport]>(
    .get, "/membership/invitations", input: .empty, output: .json,
    summary: "Lists the invitations, without their tokens.")

  package static let roster = APIRequest<Void, RosterReport>(
    .get, "/membership/records", input: .empty, output: .json,
    summary: "Returns the signed membership records and the settings that tokens carry.")

  package static let publishRecords = APIRequest<PublishRecordsRequest, Void>(
    .post, "/membership/records", input: .json(), output: .status(204),
    summary: "Stores and gossips records that the root key has signed.", bodyLengthMax: 4 << 20)

  package static let retire = APIRequest<Void, Void>(
    .post, "/membership/retirement", input: .empty, output: .status(204),
    summary: "Retires this ephemeral host at once, and closes its mesh until weftd restarts.",
    waitTime: { _ in .seconds(6) })
}

/// The public state that operations with the root key start from.
package struct RosterReport: Codable, Sendable, Equatable {
  /// The signed membership records, encoded as a `RecordBundle`.
  package var records: Data
  /// The settings that tokens carry, as TOML values by dotted key.
  package var settings: [String: String]

  package init(records: [UInt8], settings: [String: String]) {
    self.records = Data(records)
    self.settings = settings
  }
}

package struct PublishRecordsRequest: StrictRequest {
  package static let fields: [(name: String, accepted: String)] = [
    ("records", "signed membership records in base 64")
  ]

  package var records: Data

  package init(records: Data) { self.records = records }
}
