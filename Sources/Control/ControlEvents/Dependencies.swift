// SPDX-License-Identifier: Apache-2.0

package import Config
package import ControlTypes
package import Forwarding
package import HostNetwork
package import Inet
package import Logging
package import Mesh
package import Reports

/// What parts work with and none of them owns: the host's network, the data plane, the log.
package struct Dependencies: Sendable {
  package let host: any HostNetworking
  package let engine: any ForwardingEngine
  package let logger: Logger
  /// The clock of whoever has to wait within a request.
  package let clock: @Sendable () -> MeshInstant
  /// Seconds since 1970, which may jump; for what peers want to hear.
  package let wallClock: @Sendable () -> Int
  /// Nil if the overlay has no addresses of IPv6.
  package var prefix: ClusterPrefix?

  package init(
    host: any HostNetworking, engine: any ForwardingEngine, logger: Logger,
    clock: @escaping @Sendable () -> MeshInstant, wallClock: @escaping @Sendable () -> Int,
    prefix: ClusterPrefix? = nil
  ) {
    self.host = host
    self.engine = engine
    self.logger = logger
    self.clock = clock
    self.wallClock = wallClock
    self.prefix = prefix
  }

  /// Opens the data plane's port on the host end of a veth, for packets of up to `mtu` bytes or, if
  /// that is nil, of the host end's MTU.
  package func openPort(
    _ port: PortIndex, on link: Link, mtu: Int? = nil, choosingModeBy source: PortModeSource,
    isRetry: Bool = false, vlan: VLAN? = nil
  ) throws(ControlPlaneError) {
    let queues: QueueCounts
    do { queues = try host.queues(of: link) } catch { throw .host(error) }
    var request = PortRequest(
      port: port, kind: .station, interface: link.name,
      interfaceIndex: UInt32(link.index.rawValue), queues: queues, recount: recount(link),
      frameLengthMax: min((mtu ?? link.mtu) + 18, engine.frameLengthMax), modeSource: source,
      isRetry: isRetry)
    if vlan != nil { request.vlanRole = .member }
    do { try engine.openPort(request) } catch { throw .engine(error) }
  }

  /// Opens the data plane's port for clients of memif, for packets of up to `mtu` bytes.
  package func openPort(
    _ port: PortIndex, named name: String, at socket: MemifSocket, mtu: Int
  ) throws(ControlPlaneError) {
    defer { withExtendedLifetime(socket) {} }
    try openPort(port, named: name, by: .memif(listener: socket.descriptor), mtu: mtu)
  }

  /// The same for a device of DPDK.
  package func openPort(
    _ port: PortIndex, named name: String, _ device: DPDKDevice, mtu: Int
  ) throws(ControlPlaneError) {
    try openPort(port, named: name, by: .dpdk(DPDKPort(device, wantsTSO: true)), mtu: mtu)
  }

  private func openPort(
    _ port: PortIndex, named name: String, by driver: PortDriver, mtu: Int
  ) throws(ControlPlaneError) {
    var request = PortRequest(
      port: port, kind: .station, interface: name, interfaceIndex: 0,
      queues: QueueCounts(receive: 1, transmit: 1),
      frameLengthMax: min(mtu + 14, engine.frameLengthMax))
    request.driver = driver
    do { try engine.openPort(request) } catch { throw .engine(error) }
  }

  /// Removes the file of a memif port's socket, if it has one and is closed.
  package func removeSocket(_ name: String?) {
    if let name, !MemifSocket.isAbstract(name) { host.removeSocketFile(at: name) }
  }

  /// What tells the container of a request from all others (`AttachmentRecord.container`).
  package func container(of request: AttachRequest.Validated) throws(ControlPlaneError) -> UInt64 {
    let path = request.namespace.networkNamespacePath
    guard request.hasNamespace else { return AttachmentRecord.container(ofSocket: path) }
    do { return try host.containerNamespace(at: path) } catch { throw .host(error) }
  }

  /// Has whoever opens a port count its queues once more.
  package func recount(_ link: Link) -> @Sendable () -> QueueCounts? {
    { [host] in try? host.queues(of: link) }
  }

  /// Closes a port; what cannot be taken down is logged.
  package func closePort(_ port: PortIndex, keepsProgram: Bool = false) {
    for failure in engine.closePort(port, keepsProgram: keepsProgram) {
      logger.error("port", metadata: ["port": "\(port.number)", "problem": "\(failure)"])
    }
  }
}

extension DPDKPort {
  /// With `wantsTSO` vhost-user offers that to its guest, unless its arguments speak of it.
  package init(_ device: DPDKDevice, wantsTSO: Bool) {
    let more: String = wantsTSO && device.isVhost && device["tso"] == nil ? ",tso=1" : ""
    self.init(name: device.name, devargs: device.description + more, isVhost: device.isVhost)
    listeningPath = device.listeningPath
  }
}

/// What the configuration makes bad on purpose, for the ports of one part.
///
/// Holds for ports that are open and for those that will be. Each port whose faults change is
/// logged as a warning while they are on, because nobody should forget that they are.
package struct PortFaultInjection {
  private let dependencies: Dependencies
  private var faults: [FaultInjectionRule]

  package init(_ faults: [FaultInjectionRule], _ dependencies: Dependencies) {
    self.faults = faults
    self.dependencies = dependencies
  }

  /// These hold from now on, and no others.
  package mutating func set(_ faults: [FaultInjectionRule]) { self.faults = faults }

  /// Gives an open port what is configured for `name`, if it has other faults; the log calls the
  /// port `interface`.
  package func apply(to port: PortIndex, configuredAs name: String?, interface: String) {
    guard let status = dependencies.engine.status(of: port) else { return }
    let settings = faults.first { $0.interface == name }?.settings
    let wanted = settings.flatMap { $0.isNone ? nil : $0 }
    guard wanted != status.faults else { return }
    let logger = dependencies.logger
    let interface: Logger.Metadata = ["interface": "\(interface)"]
    do {
      try dependencies.engine.setFaults(wanted, port: port)
    } catch {
      logger.error("faults", metadata: interface.merging(["problem": "\(error)"]) { $1 })
      return
    }
    guard let wanted else { return logger.notice("faults off", metadata: interface) }
    let rates: Logger.Metadata = ["faults": "\(FaultInjectionReport(wanted))"]
    logger.warning("fault injection enabled", metadata: interface.merging(rates) { $1 })
  }
}

extension ContainerNamespace {
  /// Where the kernel shows the namespace.
  package var networkNamespacePath: String {
    switch self {
    case .path(let path): path
    case .process(let process): NetworkNamespace.path(ofProcess: process)
    }
  }
}
