// SPDX-License-Identifier: Apache-2.0

internal import Inet

/// Asks whether a container listens on a TCP or UDP port, at an address other than loopback.
package struct ListenerQuery: Sendable {
  let container: ContainerInterface
  let port: UInt16
  let transport: UInt8

  /// Answers the queries in order. A container whose namespace has gone does not listen.
  package static func run(_ queries: [ListenerQuery]) throws(HostNetworkError) -> [Bool] {
    guard !queries.isEmpty else { return [] }
    let answers: [Bool?] = try NetworkNamespace.run(
      forEach: queries,
      in: { (query) throws(HostNetworkError) in try query.container.ownNamespace() },
      { (query) throws(HostNetworkError) in try query.answerInOwnNamespace() })
    return answers.map { $0 == true }
  }

  private func answerInOwnNamespace() throws(HostNetworkError) -> Bool {
    try ContainerSockets.readListeners(transports: [transport], port: port)
      .listenAddresses(port: port, transport: transport).contains { !$0.isLoopback }
  }
}
