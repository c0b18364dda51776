// SPDX-License-Identifier: Apache-2.0

import APICore
import ContainerRuntimeAPI
import FoundationEssentials
import Inet

// A container in the JSON of the Docker Engine API.
extension ListedContainer {
  /// An element of `GET /containers/json`.
  var dockerSummary: JSONValue {
    let state: String? = health.map { $0 == .starting ? "health: starting" : $0.rawValue }
    let exposed: [JSONValue] = ports.map {
      .object(["PrivatePort": .integer(Int128($0.number)), "Type": .text($0.transport)])
    }
    return .object([
      "Id": .text(id), "Names": .list([.text("/\(name)")]), "Image": .text(image),
      "Created": .integer(Int128(created)), "Labels": dockerLabels, "Ports": .list(exposed),
      "State": .text("running"), "Status": .text(state.map { "Up (\($0))" } ?? "Up"),
      "HostConfig": hostConfiguration, "NetworkSettings": .object(["Networks": dockerEndpoints]),
    ])
  }

  /// The response of `GET /containers/ID/json`.
  var dockerDetails: JSONValue {
    var state: JSONValue = .object(["Status": .text("running"), "Running": .flag(true)])
    if let health { state["Health"] = .object(["Status": .text(health.rawValue)]) }
    let keys: [String] = ports.map { "\($0.number)/\($0.transport)" }
    func byPort(_ value: JSONValue) -> JSONValue {
      .object(Dictionary(keys.map { ($0, value) }) { $1 })
    }
    let configuration: JSONValue = .object([
      "Image": .text(image), "Labels": dockerLabels, "ExposedPorts": byPort(.object([:])),
    ])
    // Clients reject a year of five digits.
    let time = Date(timeIntervalSince1970: Double(min(max(created, 0), 1 << 37)))
    return .object([
      "Id": .text(id), "Name": .text("/\(name)"), "Created": .text(time.formatted(.iso8601)),
      "State": state, "Config": configuration, "HostConfig": hostConfiguration,
      "NetworkSettings": .object(["Networks": dockerEndpoints, "Ports": byPort(.null)]),
    ])
  }

  /// Whether clients can parse the container. One that they cannot would fail the whole list.
  var isWellFormed: Bool {
    DockerName.isIdentifier(id) && DockerName.isName(name)
      && ports.allSatisfy { ["tcp", "udp", "sctp"].contains($0.transport) }
  }

  private var dockerLabels: JSONValue { .object(labels.mapValues(JSONValue.text)) }

  private var hostConfiguration: JSONValue {
    .object(["NetworkMode": .text(endpoints.first?.network ?? "none")])
  }

  private var dockerEndpoints: JSONValue {
    .object(Dictionary(endpoints.map { ($0.network, $0.dockerEndpoint) }) { first, _ in first })
  }
}

extension ListedContainer.Endpoint {
  /// Each host's runtime has its own ID for a network, so this one is a hash (FNV-1a) of the name.
  var networkID: String {
    let hash: UInt64 = network.utf8.reduce(0xCBF2_9CE4_8422_2325) {
      ($0 ^ UInt64($1)) &* 0x100_0000_01B3
    }
    return String(repeating: String(hash | 1 << 63, radix: 16), count: 4)
  }

  /// The drivers of other networks are not known.
  var driver: String { isWeft ? "weft" : "" }

  /// The response of `GET /networks/ID`.
  var dockerNetwork: JSONValue {
    let pools: [JSONValue] = address.map { [.object(["Subnet": .text("\($0.subnet)")])] } ?? []
    return .object([
      "Id": .text(networkID), "Name": .text(network), "Driver": .text(driver),
      "Scope": .text("local"), "IPAM": .object(["Config": .list(pools)]), "Labels": .object([:]),
    ])
  }

  fileprivate var dockerEndpoint: JSONValue {
    .object([
      "NetworkID": .text(networkID), "IPAddress": .text(address?.address.description ?? ""),
      "IPPrefixLen": .integer(Int128(address?.length ?? 0)),
      "GlobalIPv6Address": .text(ipv6?.address.description ?? ""),
      "GlobalIPv6PrefixLen": .integer(Int128(ipv6?.length ?? 0)),
    ])
  }
}

extension JSONValue {
  /// Only a fraction that is not finite fails to encode, and the socket's values have no fractions.
  var encoded: Data { (try? JSONCoding.compact(self)) ?? Data("null".utf8) }
}
