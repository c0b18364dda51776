// SPDX-License-Identifier: Apache-2.0

import ContainerRuntimeAPI
import FoundationEssentials

/// What the cluster's Docker socket shows of a container, and Docker's list lacks.
struct InspectedDetails {
  let exposedPorts: [ListedContainer.Port]
  private let hostname: String?
  private let domainName: String?
  private let created: String?
  private let started: String?
  /// By network name.
  private let names: [String: (aliases: [String], all: [String]?)]

  init(_ container: DockerContainer) {
    exposedPorts = container.hasNamespace ? container.exposedPorts : []
    (hostname, domainName) = (container.Config.Hostname, container.Config.Domainname)
    (created, started) = (container.Created, container.State.StartedAt)
    names = (container.NetworkSettings.Networks ?? [:]).mapValues {
      (aliases: $0.withheldAliases + ($0.Aliases ?? []), all: $0.DNSNames)
    }
  }

  func add(to container: inout ListedContainer) {
    (container.hostname, container.domainName) = (hostname, domainName)
    (container.createdAt, container.startedAt) = (Self.seconds(created), Self.seconds(started))
    for (index, endpoint) in container.endpoints.enumerated() {
      container.endpoints[index].aliases = names[endpoint.network]?.aliases
      container.endpoints[index].dnsNames = names[endpoint.network]?.all
    }
  }

  private static func seconds(_ timestamp: String?) -> Double? {
    // The socket omits a time that it cannot read.
    (try? Date(timestamp ?? "", strategy: .iso8601))?.timeIntervalSince1970
  }
}
