// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The body of `POST /names` and `DELETE /names`, which add and remove DNS records.
package struct DNSRecordRequest: StrictRequest {
  /// The name, domain optional. Nil means the namespace's name when adding, any when removing.
  package var hostname: String?
  /// A container ID or namespace name. Nil means an external host when adding, and any container
  /// when removing.
  package var container: String?
  /// Empty means all of the container's addresses.
  package var addresses: [IPv4Address]

  package init(hostname: String? = nil, container: String? = nil, addresses: [IPv4Address] = []) {
    self.hostname = hostname
    self.container = container
    self.addresses = addresses
  }

  /// The per-request limit on names and on addresses.
  package static let countMax: Int = OverlayDNS.countMax

  package static let fields = [
    (name: "hostname", accepted: OverlayDNS.acceptedHostname),
    (name: "container", accepted: "an identifier, or the name of a network namespace"),
    (name: "addresses", accepted: "up to \(countMax) addresses like 10.32.0.1"),
  ]

  package init(from decoder: any Decoder) throws {
    let container = try decoder.container(keyedBy: CodingKeys.self)
    hostname = try container.decodeIfPresent(String.self, forKey: .hostname)
    self.container = try container.decodeIfPresent(String.self, forKey: .container)
    addresses = try container.decodeIfPresent([IPv4Address].self, forKey: .addresses) ?? []
  }

  package func check() throws(RequestValidationError) {
    guard hostname != nil || container != nil || !addresses.isEmpty else {
      throw RequestValidationError(
        "the request is empty", accepted: "a hostname, a container or addresses")
    }
    guard addresses.count <= Self.countMax else {
      throw Self.invalid("addresses", "\(addresses.count) addresses are given")
    }
    if let address = addresses.first(where: { !$0.isUnicast }) {
      throw Self.invalid("addresses", "\(address) is not a unicast address")
    }
  }
}

/// The DNS load-balancing mode of a name with several addresses.
package enum DNSBalancingMode: String, Codable, Sendable, CaseIterable {
  /// Returns all addresses in random order.
  case random = "random"
  /// Returns all addresses, rotated for each query.
  case roundRobin = "round-robin"
  /// Returns one address, chosen by weight.
  case weighted = "weighted"
  /// Returns the addresses on the queried host, or all if it has none.
  case localFirst = "local-first"
}

/// The body of `POST /balancing`, which sets a name's DNS load balancing cluster-wide.
package struct DNSBalanceRequest: StrictRequest {
  /// The name, with or without the domain.
  package var hostname: String
  /// Nil keeps the current mode.
  package var balancing: DNSBalancingMode?
  /// Relative weights for the `weighted` mode; the default is 1.
  package var weights: [IPv4Address: UInt16]

  package init(
    hostname: String, balancing: DNSBalancingMode? = nil, weights: [IPv4Address: UInt16] = [:]
  ) {
    self.hostname = hostname
    self.balancing = balancing
    self.weights = weights
  }

  package static let fields = [
    (name: "hostname", accepted: OverlayDNS.acceptedHostname),
    (
      name: "balancing",
      accepted: DNSBalancingMode.allCases.map(\.rawValue).joined(separator: ", ")
    ),
    (
      name: "weights",
      accepted: "numbers from 0 to 65535 by address, like {\"10.32.0.1\": 3}, for up to"
        + " \(DNSRecordRequest.countMax) addresses"
    ),
  ]

  private enum CodingKeys: String, CodingKey {
    case hostname, balancing, weights
  }

  /// Encodes `weights` as a JSON object keyed by address.
  package func encode(to encoder: any Encoder) throws {
    var container = encoder.container(keyedBy: CodingKeys.self)
    try container.encode(hostname, forKey: .hostname)
    try container.encodeIfPresent(balancing, forKey: .balancing)
    let weights = Dictionary(uniqueKeysWithValues: weights.map { ("\($0.key)", $0.value) })
    try container.encode(weights, forKey: .weights)
  }

  package init(from decoder: any Decoder) throws {
    try Self.rejectUnknownFields(decoder)
    let container = try decoder.container(keyedBy: CodingKeys.self)
    hostname = try container.decode(String.self, forKey: .hostname)
    if let word = try container.decodeIfPresent(String.self, forKey: .balancing) {
      guard let balancing = DNSBalancingMode(rawValue: word) else {
        throw Self.invalid("balancing", "unknown balancing mode '\(word.prefix(64))'")
      }
      self.balancing = balancing
    }
    weights = [:]
    let typed = try container.decodeIfPresent([String: Int64].self, forKey: .weights) ?? [:]
    for (text, number) in typed {
      guard let address = IPv4Address(text), let weight = UInt16(exactly: number) else {
        throw Self.invalid(
          "weights", "'\(text.prefix(64))' with \(number) is not a valid weight for an address")
      }
      weights[address] = weight
    }
  }

  package func check() throws(RequestValidationError) {
    guard !hostname.isEmpty else {
      throw Self.invalid("hostname", "the name is empty")
    }
    guard balancing != nil || !weights.isEmpty else {
      throw RequestValidationError(
        "nothing is to be changed", accepted: "a balancing mode or weights")
    }
    guard weights.count <= DNSRecordRequest.countMax else {
      throw Self.invalid("weights", "\(weights.count) weights are given")
    }
  }
}

/// The number of DNS records that a request removed.
package struct NameRemovalReport: Codable, Sendable, Equatable {
  package var removed: Int

  package init(removed: Int) { self.removed = removed }
}
