// SPDX-License-Identifier: Apache-2.0

public import Forwarding
public import Inet
internal import Synchronization

extension Engine {
  /// Opens a port, which the workers serve when this returns.
  ///
  /// If it fails nothing is left behind but what keeps a station's frames out of the host.
  public func openPort(_ request: PortRequest) throws(EngineFailure) {
    guard let descriptor = request.tap else { return try open(request, by: makeDevice) }
    try open(request, hostRole: .tapped) { port throws(EngineFailure) in
      try UserspaceUnderlayDevice(port, tap: descriptor, by: makeDevice)
    }
  }

  func open(
    _ request: PortRequest, hostRole: PortQueue.HostRole = .none,
    by make: (OpenPort) throws(EngineFailure) -> any PortDevice
  ) throws(EngineFailure) {
    try pool.requireAnswers()
    let port = OpenPort(request, pool: pool, hostRole: hostRole)
    defer { _ = port.takeModeSource() }
    do {
      let device = try make(port)
      ports.withLock { $0[request.port] = device }
    } catch {
      // What cannot be closed now is abandoned; the reason for all of it is `error`.
      _ = port.stop()
      throw error
    }
  }

  /// The driver of a port; nil if it is not open.
  func device(of port: PortIndex) -> (any PortDevice)? { ports.withLock { $0[port] } }

  /// Closes a port and takes every frame back.
  ///
  /// Its interface is left without a program, unless it is a station's and `keepsProgram`. Gives
  /// what could not be done; all the rest was.
  @discardableResult
  public func closePort(_ port: PortIndex, keepsProgram: Bool = false) -> [EngineFailure] {
    pool.closeAbandoned()
    return ports.withLock { $0.removeValue(forKey: port) }?.close(keepsProgram: keepsProgram) ?? []
  }

  /// What is known of a port; nil if it is not open.
  public func status(of port: PortIndex) -> PortStatus? {
    guard let device = device(of: port) else { return nil }
    var status = device.status
    device.port.complete(&status)
    return status
  }

  /// Replaces the addresses whose packets the underlay hands to us.
  public func setOverlayAddresses(
    _ addresses: [UnderlaySocketAddress], port: PortIndex
  ) throws(EngineFailure) {
    try device(of: port)?.setOverlayAddresses(addresses)
  }

  /// Replaces the associations whose ESP packets the underlay hands to us.
  ///
  /// Those that stay are in force all the time, and new ones are before others go: packets of a new
  /// key arrive when this returns. Fails if the port is not an open underlay that sees ESP, which
  /// one of UDP sockets never does.
  public func setSecurityAssociations(
    _ associations: Set<SecurityAssociation>, port: PortIndex
  ) throws(EngineFailure) {
    guard let device = device(of: port) else { throw .noProgramForESP(port) }
    try device.setSecurityAssociations(associations)
  }

  /// Makes a port bad, or good again with nil; in force on all its queues when this returns.
  ///
  /// A port that is not open is left alone. Frames that a queue keeps at that moment go on.
  public func setFaults(
    _ settings: FaultSettings?, port: PortIndex
  ) throws(EngineFailure) {
    try device(of: port)?.port.setFaults(settings)
  }
}
