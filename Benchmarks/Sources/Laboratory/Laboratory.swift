// SPDX-License-Identifier: Apache-2.0

import CLinux

// Hosts in network namespaces, and the programs that run in them, for pktbench and the tests.
//
// `LabHost` is a named namespace; `enterNewNetworkNamespace` gives one thread an anonymous one.
// `Command` runs a program to completion, and `ChildProcess` runs one in the background.

/// A network namespace that `ip netns` lists, with its loopback interface up.
package struct LabHost: Sendable {
  package let name: String

  package var path: String { "/run/netns/\(name)" }

  /// Refers to a namespace without creating it.
  package init(name: String) { self.name = name }

  /// Creates hosts with unique names for the duration of `body`.
  package static func withHosts(_ count: Int, _ body: ([LabHost]) throws -> Void) throws {
    let tag = String(UInt32.random(in: 0 ... .max), radix: 16)
    let hosts: [LabHost] = (0..<count).map { LabHost(name: "lab-\(tag)-\($0)") }
    defer { for host in hosts { host.delete() } }
    for host in hosts { try host.create() }
    try body(hosts)
  }

  package func create() throws(LabError) {
    try Command.run(["ip", "netns", "add", name])
    try ip("link set lo up")
  }

  /// Deletes the namespace if it exists.
  package func delete() { _ = try? Command.run(["ip", "netns", "del", name]) }

  /// Runs `ip` on the host. A shell splits the arguments.
  @discardableResult
  package func ip(_ arguments: String) throws(LabError) -> String {
    try Command.shell("ip -n \(name) \(arguments)")
  }

  /// Runs a program on the host. A shell splits the arguments.
  @discardableResult
  package func execute(_ line: String) throws(LabError) -> String {
    try Command.shell("ip netns exec \(name) \(line)")
  }

  /// Connects two hosts with a veth pair and brings both ends up. Addresses are in CIDR notation.
  package func connect(
    _ interface: String, _ address: String, to peer: LabHost, _ peerInterface: String,
    _ peerAddress: String, mtu: Int = 1500
  ) throws(LabError) {
    try ip("link add name \(interface) type veth peer name \(peerInterface) netns \(peer.name)")
    for (host, end, address) in [(self, interface, address), (peer, peerInterface, peerAddress)] {
      try host.ip("address add \(address) dev \(end)")
      try host.ip("link set dev \(end) mtu \(mtu) up")
    }
  }
}

/// Moves the calling thread into a new network namespace, which the kernel deletes once no thread
/// or socket uses it.
package func enterNewNetworkNamespace() throws(LabError) {
  let result: Int32 = clinux_leave_for_new_network_namespace()
  guard result == 0 else { throw LabError(description: "unshare failed with errno \(-result)") }
}

package struct LabError: Error, CustomStringConvertible {
  package let description: String
  /// The exit code, if a program was started and failed.
  package var exitCode: Int32?
  package var output: String = ""
}
