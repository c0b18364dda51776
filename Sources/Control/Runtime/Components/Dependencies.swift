// SPDX-License-Identifier: Apache-2.0

package import Config
package import Forwarding
import ForwardingAPI
package import HostAPI
package import HostNetwork
package import Inet
package import Logging
package import Mesh

/// The injected services that components share: host networking, data plane, logger and clocks.
package struct Dependencies: Sendable {
  package let host: any HostNetworking
  package let engine: any ForwardingEngine
  package let logger: Logger
  /// The monotonic clock.
  package let clock: @Sendable () -> MeshInstant
  /// Unix time in seconds, for timestamps sent to peers. May jump.
  package let wallClock: @Sendable () -> Int
  /// The overlay's IPv6 prefix, or nil without IPv6.
  package var prefix: ContainerIPv6Prefix?
  /// What the previous daemon hands over.
  package let inherited: InheritedPorts

  package init(
    host: any HostNetworking, engine: any ForwardingEngine, logger: Logger,
    clock: @escaping @Sendable () -> MeshInstant, wallClock: @escaping @Sendable () -> Int,
    prefix: ContainerIPv6Prefix? = nil, inherited: InheritedPorts = InheritedPorts()
  ) {
    self.host = host
    self.engine = engine
    self.logger = logger
    self.clock = clock
    self.wallClock = wallClock
    self.prefix = prefix
    self.inherited = inherited
  }

  /// Opens a data plane port on a host-side veth. `mtu` defaults to the link's MTU.
  package func openPort(
    _ port: PortIndex, on link: Link, mtu: Int? = nil, choosingModeBy source: XDPModeSelection,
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

  /// Opens a data plane port for memif clients.
  package func openPort(
    _ port: PortIndex, named name: String, at socket: MemifSocket, mtu: Int,
    client: MemifConnection? = nil
  ) throws(ControlPlaneError) {
    defer { withExtendedLifetime(socket) {} }
    try openPort(
      port, named: name, by: .memif(listener: socket.descriptor), mtu: mtu, memifClient: client)
  }

  /// Opens a data plane port on a DPDK device.
  package func openPort(
    _ port: PortIndex, named name: String, _ device: DPDKDevice, mtu: Int
  ) throws(ControlPlaneError) {
    try openPort(port, named: name, by: .dpdk(DPDKPort(device, wantsTSO: true)), mtu: mtu)
  }

  private func openPort(
    _ port: PortIndex, named name: String, by driver: PortDriver, mtu: Int,
    memifClient: MemifConnection? = nil
  ) throws(ControlPlaneError) {
    var request = PortRequest(
      port: port, kind: .station, interface: name, interfaceIndex: 0,
      queues: QueueCounts(receive: 1, transmit: 1),
      frameLengthMax: min(mtu + 14, engine.frameLengthMax))
    request.driver = driver
    request.memifClient = memifClient
    do { try engine.openPort(request) } catch { throw .engine(error) }
  }

  /// Deletes the socket file of a closed memif port, unless the socket is abstract.
  package func removeSocket(_ name: String?) {
    if let name, !MemifSocket.isAbstract(name) { host.removeSocketFile(at: name) }
  }

  /// Returns the unique ID of a request's container (`AttachmentRecord.container`).
  package func container(of request: AttachRequest.Validated) throws(ControlPlaneError) -> UInt64 {
    let path = request.namespace.networkNamespacePath
    guard request.hasNamespace else { return AttachmentRecord.container(ofSocket: path) }
    do { return try host.containerNamespace(at: path) } catch { throw .host(error) }
  }

  /// Returns a callback that rereads the link's queue counts.
  package func recount(_ link: Link) -> @Sendable () -> QueueCounts? {
    { [host] in try? host.queues(of: link) }
  }

  /// Closes a port and logs any teardown failures.
  package func closePort(_ port: PortIndex, keepsProgram: Bool = false) {
    for failure in engine.closePort(port, keepsProgram: keepsProgram) {
      logger.error("port", metadata: ["port": "\(port.number)", "problem": "\(failure)"])
    }
  }
}

extension DPDKPort {
  /// `wantsTSO` offers TSO to a vhost-user guest, unless the device arguments set `tso`.
  package init(_ device: DPDKDevice, wantsTSO: Bool) {
    self.init(name: device.name, devargs: device.description)
    guard let path = device.vhostPath else { return }
    var socket = VhostSocket(path: path)
    socket.isClient = device["client"] == "1"
    socket.offersTSO = device["tso"].map { $0 == "1" } ?? wantsTSO
    socket.supportsIOMMU = device["iommu-support"] == "1"
    socket.supportsPostcopy = device["postcopy-support"] == "1"
    vhost = socket
  }
}

/// Applies the configured fault injection to one component's current and future ports.
///
/// Enabling or changing faults logs a warning, so that they are not left on by accident.
package struct PortFaultInjection {
  private let dependencies: Dependencies
  private var faults: [FaultInjectionRule]

  package init(_ faults: [FaultInjectionRule], _ dependencies: Dependencies) {
    self.faults = faults
    self.dependencies = dependencies
  }

  package mutating func set(_ faults: [FaultInjectionRule]) { self.faults = faults }

  /// Applies the faults configured for `name` to an open port. `interface` is used for logging.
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
  /// The file system path of the network namespace.
  package var networkNamespacePath: String {
    switch self {
    case .path(let path): path
    case .process(let process): NetworkNamespace.path(ofProcess: process)
    }
  }
}
