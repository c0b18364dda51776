// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import Foundation
import HostAPI
import HostNetwork
import Inet
import MeshAPI
import StatusAPI
import Workloads

/// A container on the running weftd. Its namespace is anonymous, and so goes with this process.
struct ClusterContainer {
  let daemon: APIClient
  let netns: LabNamespace
  let address: IPv4Prefix
  let host: ClusterHost

  init(_ request: AttachRequest, socket: String?, in run: ScenarioRun) throws {
    let (daemon, netns) = (APIClient.running(at: socket), try LabNamespace("container"))
    (self.daemon, self.netns) = (daemon, netns)
    var request: AttachRequest = request
    request.netns = netns.path
    run.atEnd { _ = try? daemon.call(API.detach, DetachRequest(netns: netns.path)) }
    let report: AttachmentReport
    do { report = try daemon.call(API.attach, request) } catch {
      throw ScenarioError(.unavailable, "cannot attach a container: \(error)")
    }
    guard let first = report.addresses.first else {
      throw ScenarioError(.unavailable, "the container has no address; give one with --address")
    }
    address = first
    let status: StatusReport = try daemon.call(API.status)
    host = ClusterHost(
      name: status.mesh?.peer.title ?? status.hostName, peer: status.mesh?.peer.name)
  }

  /// Starts this end of `count` streams, each on a socket that `open` returns.
  func startStreams(_ count: Int, isSending: Bool, open: () throws -> Int32) throws -> HostMeter {
    let ends = TCPStreamEnds(isSending: isSending, cores: try SystemInfo().cores, in: netns)
    for _ in 0..<count { try ends.add(open()) }
    ends.start()
    return try HostMeter(ends, daemon: daemon)
  }
}

extension APIClient {
  /// The client of this host's weftd, given the value of `--socket`.
  static func running(at socket: String?) -> APIClient {
    APIClient(
      socketPath: socket ?? ProcessInfo.processInfo.environment["WEFT_SOCKET"] ?? defaultSocketPath)
  }
}
