// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import FoundationEssentials
import Glibc
import Inet
import Queries

/// Calls the API of one host. Requests for another host pass through the local daemon.
struct HostClient {
  let daemon: APIClient
  /// The host whose API is called; nil for this host.
  var host: String?
  /// Decides whether to repeat a request that the host has left unanswered for some time.
  var keepsTrying: (_ silence: Duration) -> Bool = { _ in false }

  func call<Input, Output: Codable & Sendable>(
    _ request: APIRequest<Input, Output>, _ input: Input
  ) throws(APIClientError) -> Output {
    guard let host else { return try daemon.call(request, input) }
    let start: ContinuousClock.Instant = .now
    // A host that has just reconnected counts as too old until its greeting arrives.
    let transient: [HostFailure.Reason?] = [.timeout, .disconnected, .busy, .tooOld]
    var hasWarned: Bool = false
    while true {
      let answer: HostAnswer<Output>? = try daemon.ask(request, input, hosts: [host]).hosts.first
      if let response: Output = answer?.response { return response }
      guard transient.contains(answer?.failure?.reason), keepsTrying(.now - start) else {
        throw .refused(status: 502, ErrorReport(error: answer?.failureText ?? "no answer"))
      }
      if !hasWarned { StandardError.write("weft: waiting for \(answer?.title ?? host) to answer") }
      hasWarned = true
      usleep(250_000)
    }
  }

  func call<Output: Codable & Sendable>(
    _ request: APIRequest<Void, Output>
  ) throws(APIClientError) -> Output {
    try call(request, ())
  }
}

extension APIClient {
  /// Sends a request to `hosts`, or to all hosts.
  func ask<Input, Output>(
    _ request: APIRequest<Input, Output>, _ input: Input, hosts: [String]? = nil
  ) throws(APIClientError) -> ClusterAnswer<Output> {
    guard let query = try? ClusterQuery(request, input, hosts: hosts) else {
      throw .broken(path: socketPath, reason: "the request cannot be written")
    }
    return try ask(query)
  }

  func ask<Output>(_ query: ClusterQuery) throws(APIClientError) -> ClusterAnswer<Output> {
    do {
      let body: Data = try call(API.query, query)
      return try JSONCoding.decode(ClusterAnswer<Output>.self, from: body)
    } catch APIClientError.refused(404, _) {
      throw .refused(
        status: 404, ErrorReport(error: "this host's weftd is too old to ask others; upgrade it"))
    } catch {
      throw error as? APIClientError
        ?? .broken(path: socketPath, reason: "unexpected response format")
    }
  }

  /// Finds a container, host or service. Asks the other hosts only if this host lacks the name.
  func locate(_ name: String, for client: String? = nil) -> [LocationReport] {
    guard let known: [LocationReport] = try? call(API.locate, (name, client)) else { return [] }
    guard known.isEmpty, UnderlayAddress(name) == nil else { return known }
    let answers: [HostAnswer<[LocationReport]>] = (try? ask(API.locate, (name, nil)).hosts) ?? []
    return answers.flatMap { answer in
      (answer.response ?? []).filter(\.local).map { found in
        LocationReport(
          found.kind, found.address, host: found.host, local: answer.local, isNameShared: false)
      }
    }
  }
}
