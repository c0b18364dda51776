// SPDX-License-Identifier: Apache-2.0

import CPrograms
import Components
import Forwarding
import HostNetwork
import Inet
import Routing
import Wire

/// Manages the fast path's VXLAN tunnels to other hosts.
struct FastPathTunnels {
  /// Why received tunnel packets go through the workers, if they do.
  private(set) var problem: String?

  private let programs: TCPrograms
  /// The device that strips VXLAN headers; nil until there is a tunnel, and while `problem` is set.
  private var decapDevice: DecapDevice?
  private var offloadSockets: VXLANOffloadSockets
  private var paths: [Location: FastPathTunnel] = [:]
  /// The local addresses and UDP ports that receive tunnel packets.
  private var addresses: [UnderlaySocketAddress] = []
  private var associations: Set<InboundSAIdentifier> = []
  /// Seconds until creating the decap device is retried.
  private var pauseSeconds: Int = 0
  /// The frames sent to and delivered by the decap device, as of the last check.
  private var decapCounts: (queued: UInt64, delivered: UInt64) = (0, 0)
  /// Frames sent to the decap device since its last delivery.
  private var silentCount: UInt64 = 0
  /// Frames lost in the decap device.
  private(set) var lostCount: UInt64 = 0
  /// Whether the decap device has been given up so that a new daemon can create its own.
  private var isRetired: Bool = false

  init(_ programs: TCPrograms, _ engine: any PuntPathEngine) {
    self.programs = programs
    offloadSockets = VXLANOffloadSockets(engine)
  }

  /// The sorted remote addresses of the tunnels.
  var hosts: [UnderlayAddress] { Set(paths.values.map(\.outbound.destination)).sorted() }

  /// Whether any local address is set up to receive tunnel packets.
  var isReceiving: Bool { !addresses.isEmpty }

  /// Replaces the local addresses and ports that receive tunnel packets.
  mutating func setAddresses(_ wanted: [UnderlaySocketAddress]) {
    let gone = Set(addresses).subtracting(wanted)
    addresses = wanted
    if wanted.isEmpty { offloadSockets.closeAll(behind: decapDevice) }
    configure()
    for one in gone { programs.addresses[Self.key(one)] = nil }
    for one in wanted { programs.addresses[Self.key(one)] = 1 }
  }

  /// Replaces the security associations whose ESP packets are punted, adding before removing.
  mutating func setAssociations(_ wanted: Set<InboundSAIdentifier>) {
    func key(_ one: InboundSAIdentifier) -> cprograms_security_association {
      .init(address: one.address.digest.bigEndian, identifier: one.identifier.bigEndian)
    }
    for one in wanted.subtracting(associations) { programs.associations[key(one)] = 1 }
    for one in associations.subtracting(wanted) { programs.associations[key(one)] = nil }
    associations = wanted
  }

  /// Replaces all tunnels.
  mutating func set(_ wanted: [Location: FastPathTunnel]) {
    for (location, path) in paths where wanted[location] != path {
      programs.paths[location.bits] = nil
      programs.ipv6Paths[location.bits] = nil
      setSource(nil, of: path)
    }
    let new = wanted.filter { paths[$0.key] != $0.value }
    paths = wanted
    // IPv6 GSO packets need the device for their checksums, so create it immediately.
    if decapDevice == nil, pauseSeconds == 0, !isRetired,
      new.values.contains(where: \.outbound.destination.isIPv6)
    {
      makeDevice()
      return enter(paths)
    }
    configure()
    enter(new)
  }

  /// Recreates the decap device if it is missing or broken. Must be called every second.
  mutating func repair(isAudit: Bool) {
    let isDelivering = isDelivering()
    if decapDevice != nil, !isAudit || decapDevice?.isIntact == true {
      guard !isDelivering else { return }
      end()
      return record(
        "the kernel does not deliver decapsulated frames; check for filters on weft-vx…")
    }
    if decapDevice != nil { end() }
    pauseSeconds = max(pauseSeconds - 1, 0)
    guard !paths.isEmpty, pauseSeconds == 0 else { return }
    makeDevice()
    enter(paths)
  }

  private mutating func makeDevice() {
    do { decapDevice = try DecapDevice(programs) } catch { return record(error) }
    problem = nil
    configure()
  }

  /// Returns false if the decap device received several frames and delivered none.
  ///
  /// At least one must predate the last check, because a busy host may still have new ones queued.
  private mutating func isDelivering() -> Bool {
    let port = UInt32(PortIndex.underlay.number)
    let before = decapCounts
    // Read in this order, so that a frame in flight tends to count as delivered.
    decapCounts.queued = programs.counts(of: port).reduce(0) { $0 + $1.queued }
    decapCounts.delivered = programs.deliveredCount
    lostCount = max(lostCount, before.queued - min(before.queued, decapCounts.delivered))
    if decapCounts.delivered > before.delivered || decapDevice == nil {
      silentCount = 0
      return true
    }
    let overdueCount = silentCount
    silentCount += decapCounts.queued - min(decapCounts.queued, before.queued)
    return overdueCount == 0 || silentCount <= 1
  }

  /// Removes the decap device, so that all received tunnel packets go to the workers.
  mutating func end() {
    for path in paths.values { setSource(nil, of: path) }
    offloadSockets.closeAll(behind: decapDevice)
    decapDevice = nil
    DecapDevice.removeDevices()
    // Any tunnel device that could not be deleted is gone now.
    offloadSockets.closeAll(behind: nil)
  }

  /// Releases the decap device and tunnel sockets for a handover. Forwarding continues without
  /// them.
  mutating func retire() {
    isRetired = true
    enter(paths)
    offloadSockets.abandon(behind: decapDevice)
    decapDevice = nil
    DecapDevice.removeDevices()
  }

  private mutating func configure() {
    do {
      // IPv6 stays disabled in the namespace until needed.
      let ipv6: [TunnelEndpointPath] = paths.values.map(\.outbound).filter(\.destination.isIPv6)
      let own: [UnderlayAddress] = addresses.map(\.address).filter { !$0.isIPv6 || !ipv6.isEmpty }
      try decapDevice?.receive(
        at: Set(own + ipv6.map(\.source)),
        Set(paths.values.map(\.arrivingPort) + ipv6.map(\.destinationPort)))
    } catch {
      end()
      record(error)
    }
  }

  private mutating func record(_ error: some CustomStringConvertible) {
    pauseSeconds = 60
    problem = "frames from other hosts go through the workers: \(error)"
  }

  private func enter(_ paths: [Location: FastPathTunnel]) {
    for (location, path) in paths {
      let outbound = path.outbound
      var bytes = [UInt8](repeating: 0, count: VXLANTemplate.length)
      var span = bytes.mutableSpan
      outbound.template(network: outbound.network).write(into: &span, innerLength: 0, sourcePort: 0)
      var entry = cprograms_path(
        outer: bytes, lengthMax: outbound.innerLengthMax, copiedClass: outbound.copiedClass.bits)
      (entry.arriving_port, entry.peer) = (path.arrivingPort, path.peer?.bits ?? 0)
      if outbound.destination.isIPv6 {
        let (source, destination): (IPv6Address, IPv6Address) = (
          outbound.source.mapped, outbound.destination.mapped
        )
        programs.ipv6Paths[location.bits] = cprograms_ipv6_path(
          common: entry,
          addresses: (
            source.high.bigEndian, source.low.bigEndian, destination.high.bigEndian,
            destination.low.bigEndian
          ),
          encap_device: isRetired
            ? 0 : UInt32(decapDevice?.encapDevice(to: outbound.destinationPort)?.rawValue ?? 0),
          zero: 0)
      } else {
        programs.paths[location.bits] = entry
      }
      let device: Int32? = isRetired ? 0 : decapDevice?.hostEnd.rawValue
      let source: cprograms_source? = device.map {
        cprograms_source(
          location: location.bits, decap_device: UInt32($0),
          ignores_marks: outbound.ignoresMarks ? 1 : 0)
      }
      setSource(source, of: path)
    }
  }

  static func key(_ address: UnderlaySocketAddress) -> cprograms_overlay_address {
    cprograms_overlay_address(
      address: address.address.digest.bigEndian, port: address.port.bigEndian, zero: 0)
  }

  /// Sets or removes the map entry that identifies packets received on a tunnel.
  private func setSource(_ source: cprograms_source?, of path: FastPathTunnel) {
    let address: UnderlayAddress = path.outbound.destination
    let (network, port): (UInt32, UInt16) = (
      (path.arrivingNetwork.bits << 8).bigEndian, path.arrivingPort.bigEndian
    )
    if address.isIPv6 {
      let halves: (UInt64, UInt64) = (address.mapped.high.bigEndian, address.mapped.low.bigEndian)
      programs.ipv6Sources[.init(address: halves, network: network, port: port, zero: 0)] = source
    } else {
      programs.sources[
        .init(address: address.digest.bigEndian, network: network, port: port, zero: 0)] = source
    }
  }
}

// MARK: - Tunnel sockets

extension FastPathTunnels {
  /// Why a tunnel socket could not be opened, if any failed.
  var tunnelSocketError: String? { offloadSockets.problem }

  /// A status message for each UDP port that a tunnel socket has left without a receiver.
  var tunnelProblems: [String] { offloadSockets.problems }

  /// Opens a tunnel socket on each receive port, or closes all. Must be called every second.
  mutating func repairTunnels(areWanted: Bool) {
    guard areWanted, isReceiving, let decapDevice else {
      return offloadSockets.closeAll(behind: decapDevice)
    }
    offloadSockets.open(at: Set(paths.values.map(\.arrivingPort)), behind: decapDevice)
  }

  /// Records the bind address of the engine's sockets, or nil if they are closing.
  mutating func setSocketAddress(_ address: UnderlayAddress?) {
    offloadSockets.closeAll(behind: decapDevice)
    offloadSockets.address = address
  }

  mutating func closeTunnel(at port: UInt16) { offloadSockets.close(port, behind: decapDevice) }

  /// Frees the tunnel sockets' UDP ports before the engine stops.
  mutating func abandonTunnels() { offloadSockets.abandon(behind: decapDevice) }
}
