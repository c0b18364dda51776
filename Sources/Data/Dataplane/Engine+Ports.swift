// SPDX-License-Identifier: Apache-2.0

public import Forwarding
public import Inet
internal import Synchronization

extension Engine {
  /// Opens a port. The workers are polling it when this returns.
  ///
  /// On failure everything is undone except the program that keeps container frames from the host
  /// stack.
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
    try withWorkers(for: request) { () throws(EngineFailure) in
      try pool.requireResponsiveWorkers()
      let port = OpenPort(request, pool: pool, hostRole: hostRole)
      defer { _ = port.takeModeSource() }
      do throws(EngineFailure) {
        let device = try make(port)
        ports.withLock { $0[request.port] = device }
      } catch {
        // Queues that cannot be closed now are abandoned. Report the original error.
        _ = port.stop()
        throw error
      }
    }
  }

  func device(of port: PortIndex) -> (any PortDevice)? { ports.withLock { $0[port] } }

  /// Closes a port and reclaims its frames, continuing past failures, which it returns.
  ///
  /// Detaches the XDP program unless `keepsProgram` is set for an access port.
  @discardableResult
  public func closePort(_ port: PortIndex, keepsProgram: Bool = false) -> [EngineFailure] {
    withFixedWorkers {
      pool.closeAbandoned()
      return ports.withLock { $0.removeValue(forKey: port) }?.close(keepsProgram: keepsProgram)
        ?? []
    }
  }

  /// Returns nil if the port is not open.
  public func status(of port: PortIndex) -> PortStatus? {
    guard let device = device(of: port) else { return nil }
    var status = device.status
    device.port.complete(&status)
    return status
  }

  /// Sets the local addresses and UDP ports whose packets the underlay delivers to the workers.
  public func setOverlayAddresses(
    _ addresses: [UnderlaySocketAddress], port: PortIndex
  ) throws(EngineFailure) {
    try device(of: port)?.setOverlayAddresses(addresses)
  }

  /// Sets the security associations whose ESP packets the underlay delivers to the workers.
  ///
  /// New associations are installed before old ones are removed, and are active on return. Throws
  /// unless the port is an open underlay that can receive ESP, which UDP sockets cannot.
  public func setSecurityAssociations(
    _ associations: Set<InboundSAIdentifier>, port: PortIndex
  ) throws(EngineFailure) {
    guard let device = device(of: port) else { throw .noProgramForESP(port) }
    try device.setSecurityAssociations(associations)
  }

  /// Enables fault injection on all queues of a port, or disables it with nil. Takes effect before
  /// returning.
  ///
  /// Frames currently held back are released. Does nothing if the port is not open.
  public func setFaults(
    _ settings: FaultInjectionRates?, port: PortIndex
  ) throws(EngineFailure) {
    try device(of: port)?.port.setFaults(settings)
  }
}
