// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The body of `POST /expose`: give the host itself addresses on the overlay.
package struct ExposeRequest: StrictRequest {
  /// The addresses, or the subnets of which it gets one; none for one of the default subnet.
  package var addresses: [AddressArgument]
  /// A name for them, with or without the domain; nil: none.
  package var hostname: String?
  /// Whether what this host forwards into and out of their subnets seems to come from the host;
  /// nil: as it was, and at first it does.
  package var masquerade: Bool?

  /// A request as the user gave it; nothing is checked yet.
  package init(addresses: [AddressArgument] = [], hostname: String? = nil, masquerade: Bool? = nil)
  {
    self.addresses = addresses
    self.hostname = hostname
    self.masquerade = masquerade
  }

  /// Every JSON key and what it accepts.
  package static let fields = [
    (name: "addresses", accepted: AttachRequest.accepted("addresses")),
    (name: "hostname", accepted: NameRequest.accepted("hostname")),
    (name: "masquerade", accepted: "true or false"),
  ]

  private enum CodingKeys: String, CodingKey {
    case addresses, hostname, masquerade
  }

  /// Decodes a request; a key that is no field is refused with a `RequestError`.
  package init(from decoder: any Decoder) throws {
    try Self.rejectUnknownFields(decoder)
    let container = try decoder.container(keyedBy: CodingKeys.self)
    addresses = try container.decodeIfPresent([AddressArgument].self, forKey: .addresses) ?? []
    hostname = try container.decodeIfPresent(String.self, forKey: .hostname)
    masquerade = try container.decodeIfPresent(Bool.self, forKey: .masquerade)
  }

  /// Refuses what can never succeed.
  package func check() throws(RequestError) {
    try AddressList.checkCount(addresses.count, of: Self.self)
    _ = try AddressList.sorted(addresses)
  }
}

/// The body of `DELETE /expose`: take addresses on the overlay from the host itself.
package struct HideRequest: StrictRequest {
  /// The addresses to take away; none for all.
  package var addresses: [IPv4Prefix]

  /// A request as the user gave it; nothing is checked yet.
  package init(addresses: [IPv4Prefix] = []) {
    self.addresses = addresses
  }

  /// Every JSON key and what it accepts.
  package static let fields = [
    (name: "addresses", accepted: DetachRequest.accepted("addresses"))
  ]

  private enum CodingKeys: String, CodingKey {
    case addresses
  }

  /// Decodes a request; a key that is no field is refused with a `RequestError`.
  package init(from decoder: any Decoder) throws {
    try Self.rejectUnknownFields(decoder)
    let container = try decoder.container(keyedBy: CodingKeys.self)
    addresses = try container.decodeIfPresent([IPv4Prefix].self, forKey: .addresses) ?? []
  }

  /// Refuses what can never succeed.
  package func check() throws(RequestError) {
    try AddressList.checkCount(addresses.count, of: Self.self)
    try AddressList.check(addresses)
  }
}

extension AddressList {
  /// Throws if a request names more addresses than one may.
  static func checkCount<Request: StrictRequest>(
    _ count: Int, of request: Request.Type
  ) throws(RequestError) {
    guard count > AttachRequest.addressCountMax else { return }
    throw RequestError(
      "\(count) addresses are given", field: "addresses", accepted: Request.accepted("addresses"))
  }
}
