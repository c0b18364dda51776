// SPDX-License-Identifier: Apache-2.0

import APICore
import ContainerRuntimeAPI

/// This host's containers that seem meant for a reverse proxy, but are on none of its networks.
struct UnlistedContainers {
  /// The names of the containers on each local network that only has the name of a wanted one.
  private var byNamesake: [String: [String]] = [:]
  /// The names of the other containers with a proxy's labels.
  private var inHostMode: [String] = []
  private var elsewhere: [String] = []

  init(_ containers: [ListedContainer], outside networks: [String]) {
    let networks: [String] = networks.map(ContainerListRequest.name)
    for container in containers {
      let local: [String] = container.endpoints.filter { !$0.isWeft }.map(\.network)
      if let namesake: String = local.first(where: { networks.contains($0) }) {
        byNamesake[namesake, default: []].append(container.name)
      } else if Self.hasProxyLabels(container), local.contains("host") {
        inHostMode.append(container.name)
      } else if Self.hasProxyLabels(container) {
        elsewhere.append(container.name)
      }
    }
  }

  private static func hasProxyLabels(_ container: ListedContainer) -> Bool {
    if let enabled: String = container.labels["traefik.enable"] {
      return enabled.lowercased() != "false"
    }
    return container.labels.keys.contains {
      $0.hasPrefix("traefik.") || $0 == "caddy" || $0.hasPrefix("caddy_")
    }
  }

  var omissions: ContainerList.Omissions {
    .init(namesakes: byNamesake.keys.sorted(), labelled: inHostMode.count + elsewhere.count)
  }

  var problems: [String] {
    byNamesake.map { network, names in
      """
      the network \(network) of this host is not the cluster's, so other hosts neither list nor \
      reach \(Self.abridged(names)); \(Self.advice(forNamesake: network))
      """
    }.sorted()
  }

  /// These are no problems, because the labels may be for a proxy on this host.
  var notes: [String] {
    let causes: [(names: [String], text: String)] = [
      (
        inHostMode,
        "in host mode. Use the proxy's Weft network, or route to a `weft service import`"
      ),
      (elsewhere, "on none of its networks. Add the proxy's Weft network"),
    ]
    return causes.filter { !$0.names.isEmpty }.map {
      "Another host's Docker socket leaves out \(Self.abridged($0.names)): \($0.text)."
    }
  }

  static func advice(forNamesake network: String) -> String {
    "replace that network: `docker network create -d weft \(network)` after `eval $(weft env)`"
  }

  private static func abridged(_ names: [String]) -> String {
    let more: String = names.count > 8 ? " and \(names.count - 8) more" : ""
    return names.sorted().prefix(8).joined(separator: ", ") + more
  }
}
