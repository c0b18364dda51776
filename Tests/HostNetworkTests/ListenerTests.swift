// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inet
import TestSupport
import Testing

@testable import HostNetwork

/// Runs `body` while a process in the namespace holds sockets of every kind, at ports 80 to 87,
/// and an unconnected UDP socket at an ephemeral port.
private func withSockets(in namespace: TestNamespace, _ body: () throws -> Void) throws {
  let script: String = """
    import os, time
    from socket import *
    held = []
    def bound(kind, address, port):
      held.append(socket(AF_INET6 if ":" in address else AF_INET, kind))
      held[-1].bind((address, port))
      return held[-1]
    for port, address in enumerate(["0.0.0.0", "::", "127.0.0.1", "::1", "::ffff:127.0.0.1"], 80):
      bound(SOCK_STREAM, address, port).listen()
    for port in 85, 51820: bound(SOCK_DGRAM, "0.0.0.0", port)
    bound(SOCK_STREAM, "0.0.0.0", 86)
    for kind in SOCK_STREAM, SOCK_DGRAM: bound(kind, "0.0.0.0", 87).connect(("127.0.0.1", 80))
    child = os.fork()
    if child: print(child, end="")
    else: os.closerange(0, 3); time.sleep(60)
    """
  let output: String = try shell("nsenter --net=\(namespace.path) python3 -c '\(script)'")
  let process: Int32 = try #require(Int32(output))
  defer { kill(process, SIGKILL) }
  try body()
}

extension KernelTests {
  @Suite struct ListenerTests {
    @Test func listenersAreThoseOfProcAndAreReadWithoutTheConnections() throws {
      try withNamespaces(1) { namespaces in
        try withSockets(in: namespaces[0]) {
          let (all, listeners) = try namespaces[0].run { () throws(HostNetworkError) in
            (try ContainerSockets.read(), try ContainerSockets.readListeners(transports: [6, 17]))
          }
          #expect(all.connections.count == 3 && listeners.connections.isEmpty)
          #expect(listeners.listeningPorts(among: 80...87, transport: 6) == [80, 81, 83])
          #expect(listeners.listeningPorts(among: 80...87, transport: 17) == [85])
          for transport: UInt8 in [6, 17] {
            for port: UInt16 in 80...87 {
              let expected: [UnderlayAddress] = all.listenAddresses(
                port: port, transport: transport)
              #expect(listeners.listenAddresses(port: port, transport: transport) == expected)
            }
          }
        }
      }
    }

    @Test func anEphemeralUDPPortIsLeftOutOfRangesWithoutAComplaint() throws {
      try withNamespaces(1) { namespaces in
        try withSockets(in: namespaces[0]) {
          let found = try namespaces[0].run { () throws(HostNetworkError) -> [[UInt16]] in
            var rules = FirewallRules()
            rules.hostFrontends = [ServiceFrontend(nil, port: 1, count: 65535, isUDP: true)]
            rules.redirections = [
              .init(
                port: 49152, count: 9999, isUDP: true, isForOverlay: false, targets: [],
                targetPort: 49152)
            ]
            let reported: [UInt16] = try rules.excludeListenersFromRanges()
            return [reported] + (rules.hostFrontends + rules.redirected).map(\.excludedPorts)
          }
          #expect(found == [[85], [85, 51820], [51820]])
        }
      }
    }

    @Test func eachQueryIsAnsweredInItsOwnContainer() throws {
      try withNamespaces(3) { namespaces in
        func attach(_ path: String, _ number: UInt64) throws -> ContainerInterface {
          let specification = AttachSpecification(
            namespacePath: path, addresses: [try prefix("10.32.0.\(number)/12")], mtu: 1376,
            queueCount: 1, hostEnd: "vethwe\(number)")
          return try namespaces[0].run { () throws(HostNetworkError) in
            var generator = SeededGenerator(seed: testSeed(7) &+ number)
            return try PreparedInterface(specification, using: &generator).finish()
          }
        }
        let server: ContainerInterface = try attach(namespaces[1].path, 1)
        var containers: [ContainerInterface] = [server, try attach(namespaces[2].path, 2), server]
        // This container has gone by the time of the query.
        try withNamespaces(1) { containers += [try attach($0[0].path, 3), server] }
        try withSockets(in: namespaces[1]) {
          let byContainer: [Bool] = try ListenerQuery.run(
            containers.map { ListenerQuery(container: $0, port: 80, transport: 6) })
          #expect(byContainer == [true, false, true, false, true])
          let byPort: [Bool] = try ListenerQuery.run(
            (80...87).map { ListenerQuery(container: server, port: $0, transport: 6) })
          #expect(byPort == [true, true, false, false, false, false, false, false])
        }
      }
    }
  }
}
