// SPDX-License-Identifier: Apache-2.0

import APIClient
import ContainerRuntimeAPI
import DNSAPI
import DockerClient
import FoundationEssentials
import HTTP
import Inet
import Policy
import ServiceAPI

/// Handles the requests that connect or stop a container that may be a replica of a service.
struct ReplicaInterceptor {
  private let settings: ProxySettings
  private let docker: DockerClient

  init(_ settings: ProxySettings) {
    self.settings = settings
    docker = settings.docker
  }

  static func connectsNetwork(_ head: HTTPMessageHead) -> Bool {
    let route: [Substring] = head.route
    return head.method == "POST" && route.count == 3 && route[0] == "networks"
      && route[2] == "connect"
  }

  /// Returns the container that a request stops.
  static func container(stoppedBy head: HTTPMessageHead) -> String? {
    let route: [Substring] = head.route
    guard route.count >= 2, route[0] == "containers" else { return nil }
    let query = FormParameters(encoded: head.target.drop { $0 != "?" }.dropFirst())
    let isForced: Bool = ["1", "true"].contains(query?.values(of: "force").first?.lowercased())
    let stops: Bool =
      route.count == 2
      ? head.method == "DELETE" && isForced
      : head.method == "POST" && ["stop", "restart"].contains(route[2])
    return stops ? String(route[1]) : nil
  }

  /// Waits until a replica that the request stops gets no new connections. The stop proceeds even
  /// if weftd does not answer.
  func drain(before head: HTTPMessageHead) {
    guard let container = Self.container(stoppedBy: head) else { return }
    if head.route.last == "stop" { noteIgnoredStop(of: container) }
    let client = APIClient(socketPath: settings.daemonSocket, timeout: .seconds(5))
    _ = try? client.call(API.drainDocker, container)
  }

  private func noteIgnoredStop(of name: String) {
    // Docker itself reports a container that does not exist.
    guard let container: JSONValue = try? docker.get("/containers/\(name)/json"),
      container["State"]["Error"].string?.isEmpty == false, let id = container["Id"].string
    else { return }
    let directory: String = URL(filePath: settings.daemonSocket).deletingLastPathComponent().path
    // Docker's response has no place for a warning, and the status shows the pending restart.
    try? IgnoredStops(in: directory)
      .add(DockerName.short(id), startedAt: container["State"]["StartedAt"].string ?? "")
  }

  /// Returns the new body of a `connectsNetwork` request; nil to forward it unchanged.
  func rewrite(connect message: BufferedHTTPMessage) -> [UInt8]? {
    guard var body = try? JSONCoding.decode(JSONValue.self, from: Data(message.content)),
      !body["EndpointConfig"]["Aliases"].elements.isEmpty,
      let name = body["Container"].string,
      let container: JSONValue = try? docker.get(
        "/containers/\(FormParameters.encoded(name))/json"),
      container["HostConfig"]["Dns"].elements.first == .text("\(OverlayDNS.resolverAddress)"),
      case .object(let labels) = container["Config"]["Labels"]
    else { return nil }
    let aliases = ServiceAliases(labels: labels.compactMapValues(\.string))
    var endpoint: JSONValue = removingServiceLinks(from: body["EndpointConfig"])
    if let changed = aliases.withhold(from: endpoint),
      withholds(aliases, in: String(message.head.route[1]))
    {
      endpoint = changed
    }
    guard endpoint != body["EndpointConfig"] else { return nil }
    body["EndpointConfig"] = endpoint
    return try? Array(JSONCoding.compact(body))
  }

  /// Docker would answer the name of a service in Compose's `links` with the linked replica.
  func removingServiceLinks(from endpoint: JSONValue) -> JSONValue {
    let links: [JSONValue] = endpoint["Links"].elements
    guard !links.isEmpty else { return endpoint }
    var endpoint: JSONValue = endpoint
    endpoint["Links"] = .list(links.filter { !isServiceLink($0.string ?? "") })
    return endpoint
  }

  private func isServiceLink(_ link: String) -> Bool {
    let parts: [String] = link.split(separator: ":").map(String.init)
    guard parts.count == 2, DockerName.isName(parts[0]),
      let target: JSONValue = try? docker.get("/containers/\(parts[0])/json"),
      target["Config"]["Labels"][NetworkLabels.Key.service.rawValue] != .null,
      case .object(let endpoints) = target["NetworkSettings"]["Networks"]
    else { return false }
    return endpoints.values.contains {
      guard case .object(let options) = $0["DriverOpts"] else { return false }
      return ServiceAliases.withheld(in: options.compactMapValues(\.string)).contains(parts[1])
    }
  }

  /// Excludes Swarm's networks, whose names Docker knows on all hosts.
  func withholds(_ aliases: ServiceAliases, in name: String) -> Bool {
    guard let network = try? docker.network(name), network.Driver == settings.driver,
      network.Options?["parent"] == nil
    else { return false }
    let client = APIClient(socketPath: settings.daemonSocket, timeout: .seconds(5))
    return aliases.areNeeded(ipam: network.IPAM ?? .null) {
      (try? client.call(API.balancedService, $0))?.service.prefix?.address
    }
  }
}
