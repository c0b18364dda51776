// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The body of `POST /expose`, which assigns overlay addresses to the host.
package struct ExposeHostRequest: StrictRequest {
  /// Static addresses or subnets to allocate from; empty means one from the default subnet.
  package var addresses: [AddressArgument]
  /// A DNS name for the addresses, with or without the domain.
  package var hostname: String?
  /// Whether to masquerade traffic forwarded to and from the exposed subnets. Nil keeps the current
  /// setting, initially true.
  package var masquerade: Bool?
  /// Whether other machines may route into the subnets. True is stored as nil, for older daemons.
  private var gateway: Bool?

  /// Whether other machines may route into the subnets. False keeps the current setting.
  package var isGateway: Bool { gateway ?? true }

  package init(addresses: [AddressArgument] = [], hostname: String? = nil, masquerade: Bool? = nil)
  {
    self.addresses = addresses
    self.hostname = hostname
    self.masquerade = masquerade
  }

  /// Asks for addresses that Weft itself needs: for published ports, DNS or containers' way out.
  package static func forOwnUse(_ addresses: [AddressArgument] = []) -> Self {
    var request = Self(addresses: addresses)
    request.gateway = false
    return request
  }

  package static let fields = [
    (name: "addresses", accepted: AttachRequest.accepted("addresses")),
    (name: "hostname", accepted: OverlayDNS.acceptedHostname),
    (name: "masquerade", accepted: "true or false"),
    (name: "gateway", accepted: "true or false"),
  ]

  package init(from decoder: any Decoder) throws {
    let container = try decoder.container(keyedBy: CodingKeys.self)
    addresses = try container.decodeIfPresent([AddressArgument].self, forKey: .addresses) ?? []
    hostname = try container.decodeIfPresent(String.self, forKey: .hostname)
    masquerade = try container.decodeIfPresent(Bool.self, forKey: .masquerade)
    gateway = try container.decodeIfPresent(Bool.self, forKey: .gateway)
  }

  package func check() throws(RequestValidationError) {
    try AddressListValidator.checkCount(addresses.count, of: Self.self)
    _ = try AddressListValidator.sorted(addresses)
  }
}

/// The body of `DELETE /expose`, which removes overlay addresses from the host.
package struct UnexposeHostRequest: StrictRequest {
  /// The addresses to remove; empty means all.
  package var addresses: [IPv4Prefix]

  package init(addresses: [IPv4Prefix] = []) {
    self.addresses = addresses
  }

  package static let fields = [
    (name: "addresses", accepted: DetachRequest.accepted("addresses"))
  ]

  package init(from decoder: any Decoder) throws {
    let container = try decoder.container(keyedBy: CodingKeys.self)
    addresses = try container.decodeIfPresent([IPv4Prefix].self, forKey: .addresses) ?? []
  }

  package func check() throws(RequestValidationError) {
    try AddressListValidator.checkCount(addresses.count, of: Self.self)
    try AddressListValidator.check(addresses)
  }
}

extension AddressListValidator {
  /// Throws if `count` exceeds the per-request address limit.
  static func checkCount<Request: StrictRequest>(
    _ count: Int, of request: Request.Type
  ) throws(RequestValidationError) {
    guard count > AttachRequest.addressCountMax else { return }
    throw Request.invalid("addresses", "\(count) addresses are given")
  }
}
