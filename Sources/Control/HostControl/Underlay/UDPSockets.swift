// SPDX-License-Identifier: Apache-2.0

internal import ControlEvents
internal import ControlTypes
internal import Forwarding
internal import Inet
internal import Logging

/// The kernel's UDP sockets, at which it gives us what no program redirects, such as fragments that
/// it put together, and through which it sends what we do not send directly.
struct UDPSockets {
  /// What became of the data plane's port for them.
  enum Change {
    case opened, closed
  }

  private let dependencies: Dependencies
  private let address: UnderlayAddress
  /// Why a port's socket could not be opened or closed, as far as it was logged.
  private var failures: [UInt16: String] = [:]
  /// The UDP ports whose sockets are open.
  private(set) var ports: [UInt16] = []

  init(at address: UnderlayAddress, _ dependencies: Dependencies) {
    self.address = address
    self.dependencies = dependencies
  }

  /// Opens the sockets, if there is anything for them.
  mutating func open(_ wanted: [UInt16]) throws(ControlPlaneError) -> Change? {
    guard !wanted.isEmpty else { return nil }
    do {
      try dependencies.engine.openSockets(
        SocketPortRequest(port: .sockets, address: address, udpPorts: wanted))
    } catch {
      throw .engine(error)
    }
    ports = wanted
    return .opened
  }

  /// Opens sockets at ports that are wanted now, and closes those that are not.
  ///
  /// A port that somebody else has is gone without, and tried again by the next call: what comes
  /// there is not ours.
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

  /// Changes the sockets of a port; says whether that was done, and in the log why not, once.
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
