// SPDX-License-Identifier: Apache-2.0

import Inet
import Reports

/// What is read of `docker inspect`.
struct DockerContainer: Decodable, Sendable {
  struct RunState: Decodable {
    /// 0 unless it runs.
    let Pid: Int32
    /// Whether Docker is going to start it again by itself.
    let Restarting: Bool?
    /// Why its last start failed.
    let Error: String?
  }

  struct Configuration: Decodable {
    let Hostname: String?
    let Domainname: String?
    let Env: [String]?
    let Labels: [String: String]?
  }

  struct HostConfiguration: Decodable {
    struct Policy: Decodable { let Name: String? }

    let RestartPolicy: Policy?
    let NetworkMode: String?
    /// What `--dns` says.
    let Dns: [String]?
  }

  struct Settings: Decodable {
    let SandboxKey: String?
    let Networks: [String: Endpoint]?
  }

  /// What `--ip` says.
  struct RequestedAddress: Decodable { let IPv4Address: String? }

  struct Endpoint: Decodable {
    let IPAddress: String?
    let NetworkID: String?
    /// Empty on a bridge that is internal.
    let Gateway: String?
    let Aliases: [String]?
    let IPAMConfig: RequestedAddress?
    let DriverOpts: [String: String]?
  }

  let Id: String
  let Name: String
  let HostsPath: String?
  let State: RunState
  let Config: Configuration
  let HostConfig: HostConfiguration
  let NetworkSettings: Settings

  /// The label with further names, which commas or blanks separate.
  private static let label: String = "weft.names"

  /// As `docker ps` shows it.
  var shortIdentifier: String { String(Id.prefix(DockerName.shortLength)) }

  /// Without the slash that Docker puts before it.
  var name: String { String(Name.drop { $0 == "/" }) }

  /// What the proxy has stored with it, or with the container that it is a copy of.
  var proxyEndpoint: ProxyEndpoint? {
    NetworkSettings.Networks?[ProxyEndpoint.network]?.DriverOpts.flatMap(ProxyEndpoint.init)
  }

  /// Whether it runs, in a network namespace of its own.
  var hasNamespace: Bool {
    let mode = HostConfig.NetworkMode ?? ""
    return State.Pid > 0 && mode != "host" && !mode.hasPrefix("container:")
  }

  /// The name servers that it was given.
  var servers: [IPv4Address] { (HostConfig.Dns ?? []).compactMap { IPv4Address($0) } }

  /// What becomes of its queries for other names, given which networks are ours and whether each is
  /// internal, by identifier.
  func resolverOptions(among ours: [String: Bool]) -> ResolverOptions {
    let endpoints: [Endpoint] = Array((NetworkSettings.Networks ?? [:]).values)
    func isInternal(_ endpoint: Endpoint) -> Bool? { endpoint.NetworkID.flatMap { ours[$0] } }
    return ResolverOptions(
      isInternal: endpoints.contains { isInternal($0) == true }
        && endpoints.allSatisfy { isInternal($0) ?? ($0.Gateway ?? "").isEmpty },
      servers: servers)
  }

  /// Whether it names the resolver, and is on none of `ours` nor on the proxy's network, which
  /// would lead it there unless it `isDetached` by hand.
  func asksOnHost(among ours: [String: Bool], isDetached: Bool) -> Bool {
    let isJoining: Bool = State.Pid == 0 && Config.Labels?[ProxyEndpoint.label] != nil
    guard !isJoining, proxyEndpoint == nil || isDetached else { return false }
    let networks: [String: Endpoint] = NetworkSettings.Networks ?? [:]
    return servers.contains(DNSStatusReport.resolverAddress)
      && networks.allSatisfy { name, endpoint in
        // Before its first start it may know a network by name alone.
        guard let identifier = endpoint.NetworkID, !identifier.isEmpty else {
          return name == "bridge"
        }
        return ours[identifier] == nil
      }
  }

  /// Its name, its host name if it was given one, those of its label, and its aliases on the
  /// network of an address; each with a `domain` that ends in a dot.
  func names(at address: IPv4Address, in domain: String) -> [String] {
    // On the proxy's network there are none but those that Docker has made up.
    let aliases = NetworkSettings.Networks?.first {
      $0.key != ProxyEndpoint.network && $0.value.IPAddress == "\(address)"
    }?.value.Aliases
    let labelled = Config.Labels?[Self.label]?.split { $0 == "," || $0.isWhitespace } ?? []
    var hostname = [Config.Hostname, Config.Domainname].compactMap(\.self).filter { !$0.isEmpty }
    // The proxy has made that of its name, which it may have given up since.
    if let first = proxyEndpoint?.name, hostname == [first, String(domain.dropLast())] {
      hostname = []
    }
    let names =
      [name, hostname.joined(separator: ".")]
      + labelled.map(String.init) + (aliases ?? [])
    return Self.qualified(names.filter { $0 != shortIdentifier }, in: domain)
  }

  /// Names with a `domain` that ends in a dot.
  static func qualified(_ names: [String], in domain: String) -> [String] {
    names.filter { !$0.isEmpty }.prefix(NameRequest.countMax).map {
      let name = $0.hasSuffix(".") ? $0 : $0 + "."
      return name.lowercased().hasSuffix("." + domain.lowercased()) ? name : name + domain
    }
  }
}
