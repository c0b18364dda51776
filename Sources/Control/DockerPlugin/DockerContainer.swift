// SPDX-License-Identifier: Apache-2.0

import Inet
import Reports

/// What is read of `docker inspect`.
struct DockerContainer: Decodable, Sendable {
  struct Condition: Decodable {
    /// 0 unless it runs.
    let Pid: Int32
  }

  struct Configuration: Decodable {
    let Hostname: String?
    let Domainname: String?
    let Env: [String]?
    let Labels: [String: String]?
  }

  struct Place: Decodable { let NetworkMode: String? }

  struct Settings: Decodable {
    let SandboxKey: String?
    let Networks: [String: Endpoint]?
  }

  struct Endpoint: Decodable {
    let IPAddress: String?
    let Aliases: [String]?
  }

  let Id: String
  let Name: String
  let State: Condition
  let Config: Configuration
  let HostConfig: Place
  let NetworkSettings: Settings

  /// The label with further names, which commas or blanks separate.
  private static let label: String = "weft.names"

  /// As `docker ps` shows it.
  var shortIdentifier: String { String(Id.prefix(DockerName.shortLength)) }

  /// Whether it runs, in a network namespace of its own.
  var hasNamespace: Bool {
    let mode = HostConfig.NetworkMode ?? ""
    return State.Pid > 0 && mode != "host" && !mode.hasPrefix("container:")
  }

  /// Its name, its host name if it was given one, those of its label, and its aliases on the
  /// network of an address; each with a `domain` that ends in a dot.
  func names(at address: IPv4Address, in domain: String) -> [String] {
    let aliases = NetworkSettings.Networks?.values.first { $0.IPAddress == "\(address)" }?.Aliases
    let labelled = Config.Labels?[Self.label]?.split { $0 == "," || $0.isWhitespace } ?? []
    let hostname = [Config.Hostname, Config.Domainname].compactMap(\.self).filter { !$0.isEmpty }
    let names =
      [String(Name.drop { $0 == "/" }), hostname.joined(separator: ".")]
      + labelled.map(String.init) + (aliases ?? [])
    return names.filter { !$0.isEmpty && $0 != shortIdentifier }.prefix(NameRequest.countMax).map {
      let name = $0.hasSuffix(".") ? $0 : $0 + "."
      return name.lowercased().hasSuffix("." + domain.lowercased()) ? name : name + domain
    }
  }
}
