// SPDX-License-Identifier: Apache-2.0

import APICore
import ContainerRuntimeAPI
import FoundationEssentials
import Inet

// A container in the JSON of the Docker Engine API. The command, the environment and the mounts are
// present but empty, for clients that expect those fields.
extension ListedContainer {
  /// An element of `GET /containers/json`, without `Status`, which changes with time.
  var dockerSummary: JSONValue {
    let exposed: [JSONValue] = ports.map {
      .object(["PrivatePort": .integer(Int128($0.number)), "Type": .text($0.transport)])
    }
    return .object([
      "Id": .text(id), "Names": .list([.text("/\(name)")]), "Image": .text(image),
      "Created": .integer(Int128(created)), "Labels": dockerLabels, "Ports": .list(exposed),
      "State": .text("running"), "ImageID": .text(imageID ?? ""), "Command": .text(""),
      "Mounts": .list([]),
      "HostConfig": hostConfiguration, "NetworkSettings": .object(["Networks": dockerEndpoints]),
    ])
  }

  /// Like `Up 2 minutes (healthy)`.
  func dockerStatus(at time: Double) -> String {
    var status: String = "Up"
    if let startedAt { status += " " + Self.uptime(seconds: Int(Self.clamped(time - startedAt))) }
    if let health {
      status += health == .starting ? " (health: starting)" : " (\(health.rawValue))"
    }
    return status
  }

  private static func uptime(seconds: Int) -> String {
    let hours: Int = (seconds + 1800) / 3600
    let days: Int = hours / 24
    return switch seconds {
    case 0: "Less than a second"
    case 1: "1 second"
    case ..<60: "\(seconds) seconds"
    case ..<120: "About a minute"
    case ..<3600: "\(seconds / 60) minutes"
    case ..<5400: "About an hour"
    case _ where days < 2: "\(hours) hours"
    case _ where days < 14: "\(days) days"
    case _ where days < 60: "\(days / 7) weeks"
    case _ where days < 730: "\(days / 30) months"
    default: "\(days / 365) years"
    }
  }

  var creationTime: Double { createdAt ?? Double(created) }

  /// Another host may send any number, and clients reject a year of five digits.
  private static func clamped(_ seconds: Double) -> Double { min(max(seconds, 0), 1e11) }

  private static func timestamp(_ seconds: Double) -> JSONValue {
    let style = Date.ISO8601FormatStyle(includingFractionalSeconds: true)
    return .text(style.format(Date(timeIntervalSince1970: clamped(seconds))))
  }

  /// The response of `GET /containers/ID/json`.
  var dockerDetails: JSONValue {
    var state: JSONValue = .object([
      "Status": .text("running"), "Running": .flag(true), "Paused": .flag(false),
      "Restarting": .flag(false), "Dead": .flag(false), "ExitCode": .integer(0), "Error": .text(""),
    ])
    if let startedAt { state["StartedAt"] = Self.timestamp(startedAt) }
    if let health { state["Health"] = .object(["Status": .text(health.rawValue)]) }
    let keys: [String] = ports.map { "\($0.number)/\($0.transport)" }
    func byPort(_ value: JSONValue) -> JSONValue {
      .object(Dictionary(keys.map { ($0, value) }) { $1 })
    }
    let configuration: JSONValue = .object([
      "Image": .text(image), "Labels": dockerLabels, "ExposedPorts": byPort(.object([:])),
      "Hostname": .text(hostname ?? ""), "Domainname": .text(domainName ?? ""), "Env": .list([]),
    ])
    return .object([
      "Id": .text(id), "Name": .text("/\(name)"), "Created": Self.timestamp(creationTime),
      "Image": .text(imageID ?? ""), "Platform": .text("linux"), "Mounts": .list([]),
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

  var driverName: String { isWeft ? "weft" : driver ?? "" }

  /// An element of `GET /networks`.
  var dockerNetwork: JSONValue {
    let pools: [JSONValue] = address.map { [.object(["Subnet": .text("\($0.subnet)")])] } ?? []
    return .object([
      "Id": .text(networkID), "Name": .text(network), "Driver": .text(driverName),
      "Scope": .text("local"), "IPAM": .object(["Config": .list(pools)]), "Labels": .object([:]),
      "Internal": .flag(isInternal == true), "EnableIPv4": .flag(address != nil),
      "EnableIPv6": .flag(ipv6 != nil), "Ingress": .flag(false), "ConfigOnly": .flag(false),
      "Options": .object([:]), "Containers": .object([:]),
    ])
  }

  /// An element of a network's `Containers`.
  func dockerMember(called name: String) -> JSONValue {
    .object([
      "Name": .text(name), "MacAddress": .text(mac?.description ?? ""),
      "IPv4Address": .text(address?.description ?? ""),
      "IPv6Address": .text(ipv6?.description ?? ""),
    ])
  }

  fileprivate var dockerEndpoint: JSONValue {
    func list(_ names: [String]?) -> JSONValue { .list((names ?? []).map(JSONValue.text)) }
    return .object([
      "MacAddress": .text(mac?.description ?? ""), "Aliases": list(aliases),
      "DNSNames": list(dnsNames),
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
