// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import DockerClient
import IPAMAPI
import Inet

/// Finds the networks that a Compose project shares with other hosts. Unrelated projects do so by
/// accident if their directories have the same name.
struct SharedProjectCheck {
  private static let projectLabel: String = "com.docker.compose.project"

  private let settings: ProxySettings

  init(_ settings: ProxySettings) { self.settings = settings }

  /// Warns only for a network's first container on this host. A failed lookup omits a warning, and
  /// never fails the creation.
  func warnings(joining names: Set<String>, labels: [String: String]) -> [String] {
    guard let project: String = labels[Self.projectLabel] else { return [] }
    let client = APIClient(socketPath: settings.daemonSocket, timeout: .seconds(5))
    return names.sorted().compactMap { (name: String) -> String? in
      guard let network = try? settings.docker.network(name), network.Driver == settings.driver,
        network.Labels?[Self.projectLabel] == project,
        let all: [NetworkReport] = try? client.call(API.listNetworks),
        let shared = all.first(where: { network.subnets.contains($0.subnet) }),
        shared.hosts.count > 1, !hasContainers(network.Name ?? name)
      else { return nil }
      let hosts: String = shared.hosts.joined(separator: ", ")
      return "the project \(project) joins the network \(shared.name) of the hosts \(hosts); "
        + "if their projects are unrelated, run 'compose down' and choose another name with -p"
    }
  }

  private func hasContainers(_ network: String) -> Bool {
    settings.docker.list("?all=1").contains { $0["NetworkSettings"]["Networks"][network] != .null }
  }
}
