// SPDX-License-Identifier: Apache-2.0

import APICore
import Inet
import Policy

/// Moves a service's name from an endpoint's aliases to its driver options.
///
/// Docker would answer the alias with its local containers, which bypasses the service. weftd
/// serves the withheld aliases instead. Containers of earlier releases have the option for every
/// Compose service in a named network.
package struct ServiceAliases {
  /// A persistent format: names separated by spaces.
  private static let option: String = "weft.aliases"

  private let names: [String]
  private let declaresService: Bool

  init(labels: [String: String]) {
    declaresService = labels[NetworkLabels.Key.service.rawValue] != nil
    names = [
      labels[ContainerDeclaration.composeServiceLabel]?.lowercased(),
      (try? NetworkLabels(labels))?.serviceName,
    ].compactMap(\.self).filter(NetworkLabels.isName)
  }

  package static func withheld(in options: [String: String]) -> [String] {
    options[option]?.split(separator: " ").map(String.init) ?? []
  }

  /// Whether to withhold the aliases in a network with these IPAM settings. Elsewhere Docker keeps
  /// them, for clients that lack Weft's resolver and while weftd is down.
  func areNeeded(ipam: JSONValue, serviceAddress: (String) -> IPv4Address?) -> Bool {
    if declaresService { return true }
    let subnets: [IPv4Prefix] = ipam.subnets
    return names.compactMap(serviceAddress).contains { address in
      subnets.isEmpty || subnets.contains { $0.contains(address) }
    }
  }

  /// Returns nil if the endpoint has none of the aliases.
  func withhold(from endpoint: JSONValue) -> JSONValue? {
    let aliases: [JSONValue] = endpoint["Aliases"].elements
    let found: [JSONValue] = aliases.filter { names.contains($0.string?.lowercased() ?? "") }
    guard !found.isEmpty else { return nil }
    var endpoint: JSONValue = endpoint
    endpoint["Aliases"] = .list(aliases.filter { !found.contains($0) })
    endpoint["DriverOpts"][Self.option] = .text(
      Set(found.compactMap(\.string)).sorted().joined(separator: " "))
    return endpoint
  }
}
