// SPDX-License-Identifier: Apache-2.0

import CPrograms
import ControlTypes
import Forwarding
import HostNetwork
import Inet
import Routing
import Wire

/// The hosts with which the kernel exchanges frames.
struct FastPathTunnels {
  /// Why what they send passes the engine; nil if it does not.
  private(set) var problem: String?

  private let programs: TCPrograms
  /// Nil until there is a path, and while there is `problem`.
  private var decapDevice: DecapDevice?
  private var tunnels: TunnelSockets
  private var paths: [Location: FastPathTunnel] = [:]
  private var addresses: [UnderlaySocketAddress] = []
  private var associations: Set<SecurityAssociation> = []
  /// Seconds until a decap device is tried again.
  private var pauseSeconds: Int = 0
  /// At the last look: frames that were sent to the decap device, and those that came out.
  private var passage: (queued: UInt64, delivered: UInt64) = (0, 0)
  /// Frames that were queued since the last one came out.
  private var silentCount: UInt64 = 0
  /// Frames that were queued and never came out.
  private(set) var lostCount: UInt64 = 0
  /// Whether the programs do without a decap device, as a successor is to make its own.
  private var isRetired: Bool = false

  init(_ programs: TCPrograms, _ engine: any PuntPathEngine) {
    self.programs = programs
    tunnels = TunnelSockets(engine)
  }

  /// Their addresses, in order.
  var hosts: [UnderlayAddress] { Set(paths.values.map(\.outbound.destination)).sorted() }

  /// Whether the programs take outer packets at any address.
  var isReceiving: Bool { !addresses.isEmpty }

  /// Outer packets for us arrive at these, and at no others.
  mutating func setAddresses(_ wanted: [UnderlaySocketAddress]) {
    let gone = Set(addresses).subtracting(wanted)
    addresses = wanted
    if wanted.isEmpty { tunnels.closeAll(behind: decapDevice) }
    configure()
    for one in gone { programs.addresses[Self.key(one)] = nil }
    for one in wanted { programs.addresses[Self.key(one)] = 1 }
  }

  /// These packets of ESP are for the engine, and no others; new ones come before old ones go.
  mutating func setAssociations(_ wanted: Set<SecurityAssociation>) {
    func key(_ one: SecurityAssociation) -> cprograms_security_association {
      .init(address: one.address.digest.bigEndian, identifier: one.identifier.bigEndian)
    }
    for one in wanted.subtracting(associations) { programs.associations[key(one)] = 1 }
    for one in associations.subtracting(wanted) { programs.associations[key(one)] = nil }
    associations = wanted
  }

  /// Has these paths, and no others.
  mutating func set(_ wanted: [Location: FastPathTunnel]) {
    for (location, path) in paths where wanted[location] != path {
      programs.paths[location.bits] = nil
      programs.ipv6Paths[location.bits] = nil
      setSource(nil, of: path)
    }
    let new = wanted.filter { paths[$0.key] != $0.value }
    paths = wanted
    // Over IPv6 GSO packets need the device from the first one on, for their checksums.
    if decapDevice == nil, pauseSeconds == 0, !isRetired,
      new.values.contains(where: \.outbound.destination.isIPv6)
    {
      makeDevice()
      return enter(paths)
    }
    configure()
    enter(new)
  }

  /// Makes a decap device if there is none that works; due each second.
  mutating func repair() {
    let isDelivering = isDelivering()
    if decapDevice?.isIntact == true {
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

  /// False if frames were queued, however slowly, and none came out; one may be under way.
  ///
  /// One must have been there at the last look: on a busy host all new ones may still be queued.
  private mutating func isDelivering() -> Bool {
    let port = UInt32(PortIndex.underlay.number)
    let before = passage
    // In this order, so that a frame that is under way is rather found than missed.
    passage.queued = programs.counts(of: port).reduce(0) { $0 + $1.queued }
    passage.delivered = programs.deliveredCount
    lostCount = max(lostCount, before.queued - min(before.queued, passage.delivered))
    if passage.delivered > before.delivered || decapDevice == nil {
      silentCount = 0
      return true
    }
    let overdueCount = silentCount
    silentCount += passage.queued - min(passage.queued, before.queued)
    return overdueCount == 0 || silentCount <= 1
  }

  /// Has all that arrives go to the engine.
  mutating func end() {
    for path in paths.values { setSource(nil, of: path) }
    tunnels.closeAll(behind: decapDevice)
    decapDevice = nil
    DecapDevice.removeDevices()
    // One that could not be deleted has gone with them.
    tunnels.closeAll(behind: nil)
  }

  /// Gives up the decap device and the tunnel sockets, and has packets carried all the same.
  mutating func retire() {
    isRetired = true
    enter(paths)
    tunnels.abandon(behind: decapDevice)
    decapDevice = nil
    DecapDevice.removeDevices()
  }

  private mutating func configure() {
    do {
      // The namespace has no IPv6 until that is needed.
      let ipv6: [EndpointPath] = paths.values.map(\.outbound).filter(\.destination.isIPv6)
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
      let device: Int32? = isRetired ? 0 : decapDevice?.entrance.rawValue
      setSource(
        device.map { cprograms_source(location: location.bits, decap_device: UInt32($0)) }, of: path
      )
    }
  }

  private static func key(_ address: UnderlaySocketAddress) -> cprograms_overlay_address {
    cprograms_overlay_address(
      address: address.address.digest.bigEndian, port: address.port.bigEndian, zero: 0)
  }

  /// Says who sends what comes from the other end of a path; nil: nobody that the kernel knows.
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
  /// Why a UDP port has no tunnel socket although one is wanted; nil if all have.
  var tunnelTrouble: String? { tunnels.problem }

  /// A sentence for each UDP port that a tunnel socket has left without a receiver.
  var tunnelProblems: [String] { tunnels.problems }

  /// Has a tunnel socket at each port that paths arrive at, or none at all; due each second.
  mutating func repairTunnels(areWanted: Bool) {
    guard areWanted, isReceiving, let decapDevice else {
      return tunnels.closeAll(behind: decapDevice)
    }
    tunnels.open(at: Set(paths.values.map(\.arrivingPort)), behind: decapDevice)
  }

  /// The engine's sockets are bound to this address from now on; with nil they are to be closed.
  mutating func setSocketAddress(_ address: UnderlayAddress?) {
    tunnels.closeAll(behind: decapDevice)
    tunnels.address = address
  }

  /// Closes the one at a port, if there is one.
  mutating func closeTunnel(at port: UInt16) { tunnels.close(port, behind: decapDevice) }

  /// Frees their ports; the engine is about to end.
  mutating func abandonTunnels() { tunnels.abandon(behind: decapDevice) }
}
