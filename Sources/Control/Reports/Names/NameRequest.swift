// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The body of `POST /names` and `DELETE /names`: give a name, or take names away.
package struct NameRequest: StrictRequest {
  /// The name, with or without the domain; nil: that of the container's network namespace, or when
  /// names are taken away, any.
  package var hostname: String?
  /// The container, by its identifier or the name of its network namespace; nil: a machine that is
  /// no container, or when names are taken away, any.
  package var container: String?
  /// The addresses that the name is for; none for all of the container.
  package var addresses: [IPv4Address]

  /// A request as the user gave it; nothing is checked yet.
  package init(hostname: String? = nil, container: String? = nil, addresses: [IPv4Address] = []) {
    self.hostname = hostname
    self.container = container
    self.addresses = addresses
  }

  /// Names that one container can be given at a time, and addresses of one name.
  package static let countMax = 64

  /// Every JSON key and what it accepts.
  package static let fields = [
    (name: "hostname", accepted: "a name like c1, or c1.weave.local"),
    (name: "container", accepted: "an identifier, or the name of a network namespace"),
    (name: "addresses", accepted: "up to \(countMax) addresses like 10.32.0.1"),
  ]

  private enum CodingKeys: String, CodingKey {
    case hostname, container, addresses
  }

  /// Decodes a request; a key that is no field is refused with a `RequestError`.
  package init(from decoder: any Decoder) throws {
    try Self.rejectUnknownFields(decoder)
    let container = try decoder.container(keyedBy: CodingKeys.self)
    hostname = try container.decodeIfPresent(String.self, forKey: .hostname)
    self.container = try container.decodeIfPresent(String.self, forKey: .container)
    addresses = try container.decodeIfPresent([IPv4Address].self, forKey: .addresses) ?? []
  }

  /// Refuses what can never succeed.
  package func check() throws(RequestError) {
    guard hostname != nil || container != nil || !addresses.isEmpty else {
      throw RequestError(
        "the request is empty", accepted: "a hostname, a container or addresses")
    }
    guard addresses.count <= Self.countMax else {
      throw RequestError(
        "\(addresses.count) addresses are given", field: "addresses",
        accepted: Self.accepted("addresses"))
    }
    if let address = addresses.first(where: { !$0.isUnicast }) {
      throw RequestError(
        "\(address) is not a unicast address", field: "addresses",
        accepted: Self.accepted("addresses"))
    }
  }
}

/// In which order, and how many of, a name's addresses are given.
package enum NameBalancing: String, Codable, Sendable, CaseIterable {
  /// All of them, shuffled each time.
  case random = "random"
  /// All of them, each time another one first.
  case roundRobin = "round-robin"
  /// One of them, each as often as its weight says.
  case weighted = "weighted"
  /// Those on the host that is asked; if there are none, all.
  case localFirst = "local-first"
}

/// The body of `POST /names/balancing`: choose how a name's addresses are given, on all hosts.
package struct BalanceRequest: StrictRequest {
  /// The name, with or without the domain.
  package var hostname: String
  /// The order; nil: it stays as it is.
  package var balancing: NameBalancing?
  /// How often an address is given compared with others, 1 by default; only if `weighted`.
  package var weights: [IPv4Address: UInt16]

  /// A request as the user gave it; nothing is checked yet.
  package init(
    hostname: String, balancing: NameBalancing? = nil, weights: [IPv4Address: UInt16] = [:]
  ) {
    self.hostname = hostname
    self.balancing = balancing
    self.weights = weights
  }

  /// Every JSON key and what it accepts.
  package static let fields = [
    (name: "hostname", accepted: "a name like c1, or c1.weave.local"),
    (
      name: "balancing",
      accepted: NameBalancing.allCases.map(\.rawValue).joined(separator: ", ")
    ),
    (
      name: "weights",
      accepted: "numbers from 0 to 65535 by address, like {\"10.32.0.1\": 3}, for up to"
        + " \(NameRequest.countMax) addresses"
    ),
  ]

  private enum CodingKeys: String, CodingKey {
    case hostname, balancing, weights
  }

  /// Writes addresses as keys.
  package func encode(to encoder: any Encoder) throws {
    var container = encoder.container(keyedBy: CodingKeys.self)
    try container.encode(hostname, forKey: .hostname)
    try container.encodeIfPresent(balancing, forKey: .balancing)
    let weights = Dictionary(uniqueKeysWithValues: weights.map { ("\($0.key)", $0.value) })
    try container.encode(weights, forKey: .weights)
  }

  /// Decodes a request; a key that is no field is refused with a `RequestError`.
  package init(from decoder: any Decoder) throws {
    try Self.rejectUnknownFields(decoder)
    let container = try decoder.container(keyedBy: CodingKeys.self)
    hostname = try container.decode(String.self, forKey: .hostname)
    if let word = try container.decodeIfPresent(String.self, forKey: .balancing) {
      guard let balancing = NameBalancing(rawValue: word) else {
        throw RequestError(
          "unknown balancing mode '\(word.prefix(64))'", field: "balancing",
          accepted: Self.accepted("balancing"))
      }
      self.balancing = balancing
    }
    weights = [:]
    let typed = try container.decodeIfPresent([String: Int64].self, forKey: .weights) ?? [:]
    for (text, number) in typed {
      guard let address = IPv4Address(text), let weight = UInt16(exactly: number) else {
        throw RequestError(
          "'\(text.prefix(64))' with \(number) is not a valid weight for an address",
          field: "weights",
          accepted: Self.accepted("weights"))
      }
      weights[address] = weight
    }
  }

  /// Refuses what can never succeed.
  package func check() throws(RequestError) {
    guard !hostname.isEmpty else {
      throw RequestError(
        "the name is empty", field: "hostname", accepted: Self.accepted("hostname"))
    }
    guard balancing != nil || !weights.isEmpty else {
      throw RequestError("nothing is to be changed", accepted: "a balancing mode or weights")
    }
    guard weights.count <= NameRequest.countMax else {
      throw RequestError(
        "\(weights.count) weights are given", field: "weights",
        accepted: Self.accepted("weights"))
    }
  }
}

/// What came of taking names away.
package struct NameRemovalReport: Codable, Sendable, Equatable {
  /// How many there were.
  package var removed: Int

  /// Counts them.
  package init(removed: Int) { self.removed = removed }
}
