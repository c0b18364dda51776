// SPDX-License-Identifier: Apache-2.0

import CLinux
import Foundation
import Glibc
import HostNetwork
import Laboratory
import Posix
import Workloads

/// An anonymous network namespace. Only this process's descriptors keep it alive, so it and its
/// interfaces are deleted even if the process crashes.
final class LabNamespace: Sendable {
  /// A label for messages.
  let name: String
  let namespace: NetworkNamespace

  init(_ name: String) throws(HostNetworkError) {
    self.name = name
    namespace = try NetworkNamespace.make()
  }

  /// Runs `body` on a separate thread in the namespace, with a netlink socket.
  func configure<Value: Sendable>(
    _ body: @escaping @Sendable (inout NetlinkSocket) throws(HostNetworkError) -> Value
  ) throws(HostNetworkError) -> Value {
    try namespace.run { () throws(HostNetworkError) in
      var netlink = try NetlinkSocket()
      return try body(&netlink)
    }
  }

  /// Runs `body` on a separate thread in the namespace.
  func visit<Value: Sendable>(
    _ body: @escaping @Sendable () throws -> Value
  ) throws -> Value {
    try namespace.run { () throws(HostNetworkError) in Result { try body() } }.get()
  }

  /// Sets an interface's RPS cores. An empty list disables RPS.
  func spreadReceiving(at interface: String, over cores: [Int]) throws(ScenarioError) {
    let mask = LabNamespace.mask(of: cores)
    do {
      let result = try namespace.run { () throws(HostNetworkError) in
        let mounted = clinux_mount_own_sysfs()
        guard mounted == 0 else { return mounted }
        return LabNamespace.write(mask, to: "/sys/class/net/\(interface)/queues/rx-0/rps_cpus")
      }
      guard result == 0 else {
        throw ScenarioError(.unavailable, "\(name): setting RPS: errno \(-result)")
      }
    } catch let error as ScenarioError {
      throw error
    } catch {
      throw ScenarioError(.unavailable, "\(name): setting RPS: \(error)")
    }
  }

  /// Formats a kernel CPU mask: comma-separated 32-bit hex groups, most significant first.
  static func mask(of cores: [Int]) -> String {
    let groups = (cores.max() ?? 0) / 32
    return (0...groups).reversed().map { group in
      let bits = cores.filter { $0 / 32 == group }.reduce(UInt32(0)) { $0 | 1 << UInt32($1 % 32) }
      return String(bits, radix: 16)
    }.joined(separator: ",")
  }

  private static func write(_ text: String, to path: String) -> Int32 {
    do { try FileDescriptor.opening(path, O_WRONLY).write(Array(text.utf8)) } catch {
      return -error.code
    }
    return 0
  }
}

extension LabNamespace {
  /// A path by which other processes can open the namespace.
  var path: String {
    "/proc/\(ProcessInfo.processInfo.processIdentifier)/fd/\(namespace.rawDescriptor)"
  }

  /// Runs a command in the namespace and returns its output. Throws if it fails. The child is
  /// killed if this process exits.
  @discardableResult
  func output(of command: [String]) throws -> String {
    do {
      return try Command.run(
        ["nsenter", "--net=\(path)", "setpriv", "--pdeathsig", "KILL"] + command)
    } catch {
      let text: String = error.output
      switch error.exitCode {
      case nil: throw ScenarioError(.unavailable, error.description)
      case 127: throw ScenarioError(.unavailable, "\(command[0]) is missing; install it")
      default: throw ScenarioError(.failed, "\(command.joined(separator: " ")): \(text)")
      }
    }
  }

  /// Runs commands in the namespace. Arguments are split on spaces, without quoting.
  func run(_ lines: String...) throws {
    for line in lines { try output(of: line.split(separator: " ").map { String($0) }) }
  }
}
