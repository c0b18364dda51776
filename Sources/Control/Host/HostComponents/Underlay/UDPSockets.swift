// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Forwarding
internal import Inet
internal import Logging

/// Manages the underlay's kernel UDP sockets. They receive packets that no BPF program redirects,
/// such as reassembled fragments, and send those that cannot take the direct path.
struct UDPSockets {
  enum Change {
    case opened, closed
  }

  private let dependencies: Dependencies
  private let bindAddress: UnderlayAddress
  /// The last logged error for each UDP port.
  private var failures: [UInt16: String] = [:]
  /// The UDP ports whose sockets are open.
  private(set) var ports: [UInt16] = []

  init(at address: UnderlayAddress, _ dependencies: Dependencies) {
    bindAddress = address
    self.dependencies = dependencies
  }

  /// Opens the data plane's socket port, unless `wanted` is empty.
  mutating func open(_ wanted: [UInt16]) throws(ControlPlaneError) -> Change? {
    guard !wanted.isEmpty else { return nil }
    do {
      try dependencies.engine.openSockets(
        UDPUnderlayPortRequest(port: .sockets, address: bindAddress, udpPorts: wanted))
    } catch {
      throw .engine(error)
    }
    ports = wanted
    return .opened
  }

  /// Opens and closes sockets to match `wanted`.
  ///
  /// A port in use by another process is skipped and retried on the next call.
  mutating func track(_ wanted: [UInt16]) -> Change? {
    guard wanted != ports else { return nil }
    guard !wanted.isEmpty else {
      ports = []
      return .closed
    }
    guard !ports.isEmpty else {
      var change: Change?
      changing(wanted[0]) { (sockets) throws(ControlPlaneError) in
        change = try sockets.open(wanted)
      }
      return change
    }
    var open = Set(ports)
    for port in wanted where !open.contains(port) {
      let isDone = changing(port) { (sockets) throws(EngineFailure) in
        try sockets.dependencies.engine.addUDPPort(port, port: .sockets)
      }
      if isDone { open.insert(port) }
    }
    for port in open.subtracting(wanted) {
      let isDone = changing(port) { (sockets) throws(EngineFailure) in
        try sockets.dependencies.engine.removeUDPPort(port, port: .sockets)
      }
      if isDone { open.remove(port) }
    }
    ports = wanted.filter(open.contains) + open.subtracting(wanted).sorted()
    failures = failures.filter { wanted.contains($0.key) || open.contains($0.key) }
    return nil
  }

  /// Runs `body` and returns whether it succeeded. Logs each distinct error once per port.
  @discardableResult
  private mutating func changing<Failure: Error & CustomStringConvertible>(
    _ port: UInt16, _ body: (inout UDPSockets) throws(Failure) -> Void
  ) -> Bool {
    do {
      try body(&self)
      failures[port] = nil
      return true
    } catch {
      let problem = error.description
      if failures.updateValue(problem, forKey: port) != problem {
        dependencies.logger.warning(
          "UDP port", metadata: ["port": "\(port)", "problem": "\(problem)"])
      }
      return false
    }
  }
}
