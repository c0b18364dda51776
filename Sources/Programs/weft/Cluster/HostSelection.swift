// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import ArgumentParser
import Queries

/// The options `--all-hosts` and `--host`.
struct HostSelection: ParsableArguments {
  /// The exit code if the output lacks a host.
  static let incomplete = ExitCode(3)

  @Flag(name: [.customShort("A"), .long], help: "Ask every host of the cluster.")
  var allHosts: Bool = false

  @Option(help: ArgumentHelp("Ask this host, by nickname or peer name.", valueName: "name"))
  var host: String?

  var isLocal: Bool { !allHosts && host == nil }

  /// Nil for all hosts.
  var names: [String]? { host.map { [$0] } }

  func validate() throws {
    if allHosts, host != nil { throw ValidationError("give only one of --all-hosts and --host") }
  }
}

extension DaemonSocketOptions {
  /// Sends a request to `hosts`, or to all hosts; an error has been printed when this throws.
  func ask<Input, Output>(
    _ request: APIRequest<Input, Output>, _ input: Input, hosts: [String]? = nil
  ) throws -> ClusterAnswer<Output> {
    try ask(ClusterQuery(request, input, hosts: hosts))
  }

  func ask<Output>(_ query: ClusterQuery) throws -> ClusterAnswer<Output> {
    do { return try client.ask(query) } catch { throw ErrorReporter.exit(error) }
  }

  /// Like `withClient`, for `host` or, if nil, this host.
  func withHost<Answer>(
    _ host: String?, _ calls: (HostClient) throws(APIClientError) -> Answer
  ) throws -> Answer {
    do { return try calls(HostClient(daemon: client, host: host)) } catch {
      throw ErrorReporter.exit(error)
    }
  }
}
