// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import DockerClient
import HostAPI
import Inet
import Policy

/// Finds the bridge networks on which isolation will separate a new container from running ones.
struct SharedBridgeCheck {
  private let settings: ProxySettings
  private let docker: DockerClient

  init(_ settings: ProxySettings) {
    self.settings = settings
    docker = settings.docker
  }

  /// A failed lookup omits a warning, and never fails the creation.
  func warnings(joining names: Set<String>, labels: [String: String]) -> [String] {
    guard names.count > 1 else { return [] }
    var (bridges, subnets): ([String], [IPv4Prefix]) = ([], [])
    for name in names.sorted() where name != "bridge" {
      guard let network = try? docker.network(name) else { continue }
      if network.Driver == "bridge", !Self.opens(name, labels) { bridges.append(name) }
      if network.Driver == settings.driver { subnets += network.subnets }
    }
    let client = APIClient(socketPath: settings.daemonSocket, timeout: .seconds(5))
    guard !bridges.isEmpty, !subnets.isEmpty,
      let attachments = try? client.call(API.listAttachments)
    else { return [] }
    let isolated = Set(
      attachments.filter { $0.isolated == true }.flatMap(\.addresses).map(\.address))
    let running: [JSONValue] = docker.list("")
    return bridges.compactMap { (bridge: String) -> String? in
      let members: [JSONValue] = running.filter {
        $0["NetworkSettings"]["Networks"][bridge] != .null
      }
      // With an open container, such as a reverse proxy, the others need not reach each other.
      guard !members.contains(where: { Self.opens(bridge, Self.labels(of: $0)) }) else {
        return nil
      }
      let separated: [String] = members.filter { member in
        let own: [IPv4Address] = Self.addresses(of: member).filter(isolated.contains)
        return !own.isEmpty
          && !own.contains { address in subnets.contains { $0.contains(address) } }
      }.compactMap { $0["Names"].elements.first?.string }.map { String($0.dropFirst()) }
      guard let first: String = separated.min() else { return nil }
      let others: String = separated.count > 1 ? " and \(separated.count - 1) more" : ""
      return "isolation drops connections on the bridge \(bridge) to and from \(first)\(others), "
        + "in other Weft networks; \(NetworkLabels.advice(toOpen: bridge))"
    }
  }

  private static func opens(_ network: String, _ labels: [String: String]) -> Bool {
    (try? NetworkLabels(labels))?.bridges.contains(network) == true
  }

  private static func labels(of summary: JSONValue) -> [String: String] {
    guard case .object(let labels) = summary["Labels"] else { return [:] }
    return labels.compactMapValues(\.string)
  }

  private static func addresses(of summary: JSONValue) -> [IPv4Address] {
    guard case .object(let endpoints) = summary["NetworkSettings"]["Networks"] else { return [] }
    return endpoints.values.compactMap { IPv4Address($0["IPAddress"].string ?? "") }
  }
}
