// SPDX-License-Identifier: Apache-2.0

import APICore
import ContainerRuntimeAPI
import FoundationEssentials
import Inet

@testable import Discovery

extension FuzzTarget {
  /// The input is `METHOD TARGET`, and on a second line the JSON of another host's list.
  static func discovery(_ bytes: [UInt8]) throws {
    let lines = bytes.split(separator: 10, maxSplits: 1, omittingEmptySubsequences: false)
    let socket = DockerSocket { 0 }
    socket.publish(listed(lines.dropFirst().first ?? []))
    let line = String(decoding: lines[0], as: UTF8.self)
    let method = line.prefix { $0 != " " }
    let target = line.dropFirst(method.count + 1)
    let path = target.prefix { $0 != "?" }
    do {
      let request = try DockerRequest(
        method: String(method), path: String(path), query: String(target.dropFirst(path.count + 1)))
      try hold(method == "GET" || method == "HEAD", "only reading is served")
      let body = try socket.respond(to: request).body
      if case .events = request { return }
      guard request != .ping else { return }
      try check(JSONCoding.decode(JSONValue.self, from: body))
    } catch let refusal as DockerRefusal {
      try hold(400..<500 ~= refusal.status, "a refusal blames the request")
    }
  }

  private static func listed(
    _ json: ArraySlice<UInt8>
  ) -> [String: HostedContainer?] {
    let peer = PeerReference(name: PeerName(bits: 2), nickname: "b")
    var cluster = ClusterContainers(expecting: [])
    cluster.setNetworks(["web"])
    let hosts = DiscoveryHosts(local: PeerName(bits: 1), all: [peer: .connected])
    _ = cluster.advance(hosts, at: .zero)
    let list = try? JSONCoding.decode(ContainerList.self, from: Data(json))
    cluster.finish(peer.name, with: .success(list ?? .init(version: "", containers: [])), at: .zero)
    _ = cluster.advance(hosts, at: .zero)
    return cluster.takeChanges() ?? [:]
  }

  private static func check(_ answer: JSONValue) throws {
    for container in answer.elements + [answer] where container["HostConfig"] != .null {
      try hold(DockerName.isIdentifier(container["Id"].string ?? ""), "a container has an ID")
      guard case .object(let networks) = container["NetworkSettings"]["Networks"] else {
        throw Violation(description: "a container has networks")
      }
      try hold(
        !networks.isEmpty && networks.values.allSatisfy { $0["IPAddress"] != .text("") },
        "a remote container is listed only with addresses")
    }
  }
}
