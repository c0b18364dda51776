// SPDX-License-Identifier: Apache-2.0

import CPrograms
import ControlPlane
import Forwarding
import HostNetwork
import Inet
import Routing
import Wire

/// The hosts with which the kernel exchanges frames.
struct CarriedPaths {
  /// Why what they send passes the engine; nil if it does not.
  private(set) var trouble: String?

  private let programs: TrafficPrograms
  /// Nil until there is a way, and while there is `trouble`.
  private var decapDevice: DecapDevice?
  private var ways: [Location: KernelWay] = [:]
  private var addresses: [SocketAddress] = []
  private var associations: Set<SecurityAssociation> = []
  /// Seconds until an decapDevice is tried again.
  private var pauseSeconds: Int = 0
  /// At the last look: frames that were sent through the gate, and those that came out behind it.
  private var passage: (gated: UInt64, opened: UInt64) = (0, 0)
  /// Frames that went into the gate since the last one came out.
  private var silentCount: UInt64 = 0
  /// Frames that went into the gate and never came out.
  private(set) var lostCount: UInt64 = 0

  init(_ programs: TrafficPrograms) { self.programs = programs }

  /// Their addresses, in order.
  var hosts: [IPv4Address] { Set(ways.values.map(\.path.destination)).sorted() }

  /// Outer packets for us arrive at these, and at no others.
  mutating func setAddresses(_ wanted: [SocketAddress]) {
    let gone = Set(addresses).subtracting(wanted)
    addresses = wanted
    furnish()
    for one in gone { programs.addresses[Self.key(one)] = nil }
    for one in wanted { programs.addresses[Self.key(one)] = 1 }
  }

  /// These packets of ESP are for the engine, and no others; new ones come before old ones go.
  mutating func setAssociations(_ wanted: Set<SecurityAssociation>) {
    func key(_ one: SecurityAssociation) -> cprograms_security_association {
      .init(address: one.address.bits.bigEndian, identifier: one.identifier.bigEndian)
    }
    for one in wanted.subtracting(associations) { programs.associations[key(one)] = 1 }
    for one in associations.subtracting(wanted) { programs.associations[key(one)] = nil }
    associations = wanted
  }

  /// Has these ways, and no others.
  mutating func set(_ wanted: [Location: KernelWay]) {
    for (location, way) in ways where wanted[location] != way {
      programs.ways[location.bits] = nil
      programs.sources[Self.key(way)] = nil
    }
    let new = wanted.filter { ways[$0.key] != $0.value }
    ways = wanted
    furnish()
    enter(new)
  }

  /// Makes an decapDevice if there is none that works; due each second.
  mutating func mend() {
    let isDelivering = isDelivering()
    if decapDevice?.isIntact == true {
      guard !isDelivering else { return }
      end()
      return note(
        "the kernel does not deliver what it opens; look for filters on weft-near and weft-vx…")
    }
    if decapDevice != nil { end() }
    pauseSeconds = max(pauseSeconds - 1, 0)
    guard !ways.isEmpty, pauseSeconds == 0 else { return }
    do { decapDevice = try DecapDevice(programs) } catch { return note(error) }
    trouble = nil
    furnish()
    enter(ways)
  }

  /// False if frames went into the gate, however slowly, and none came out; one may be under way.
  private mutating func isDelivering() -> Bool {
    let port = UInt32(PortIndex.underlay.number)
    let before = passage
    // In this order, so that a frame that is under way is rather found than missed.
    passage.gated = programs.counts(of: port).reduce(0) { $0 + $1.gated }
    passage.opened = programs.openedCount
    lostCount = max(lostCount, before.gated - min(before.gated, passage.opened))
    silentCount += passage.gated - min(passage.gated, before.gated)
    if passage.opened > before.opened || decapDevice == nil { silentCount = 0 }
    return silentCount <= 1
  }

  /// Has all that arrives go to the engine.
  mutating func end() {
    for way in ways.values { programs.sources[Self.key(way)] = nil }
    decapDevice = nil
    DecapDevice.removeDevices()
  }

  private mutating func furnish() {
    do {
      try decapDevice?.receive(
        at: Set(addresses.map(\.address)), Set(ways.values.map(\.arrivingPort)))
    } catch {
      end()
      note(error)
    }
  }

  private mutating func note(_ error: some CustomStringConvertible) {
    pauseSeconds = 60
    trouble = "frames from other hosts pass the engine: \(error)"
  }

  private func enter(_ ways: [Location: KernelWay]) {
    for (location, way) in ways {
      let path = way.path
      var bytes = [UInt8](repeating: 0, count: VXLANTemplate.length)
      var span = bytes.mutableSpan
      VXLANTemplate(
        sourceMAC: path.sourceMAC, destinationMAC: path.destinationMAC, source: path.source,
        destination: path.destination, destinationPort: path.destinationPort, network: path.network
      ).write(into: &span, innerLength: 0, sourcePort: 0)
      programs.ways[location.bits] = cprograms_way(outer: bytes, lengthMax: path.innerLengthMax)
      programs.sources[Self.key(way)] = decapDevice.map {
        cprograms_source(
          location: location.bits, opener: UInt32($0.gate.rawValue), pause_end: 0, large_end: 0
        )
      }
    }
  }

  private static func key(_ address: SocketAddress) -> cprograms_overlay_address {
    cprograms_overlay_address(
      address: address.address.bits.bigEndian, port: address.port.bigEndian, zero: 0)
  }

  private static func key(_ way: KernelWay) -> cprograms_source_key {
    cprograms_source_key(
      address: way.path.destination.bits.bigEndian,
      network: (way.arrivingNetwork.bits << 8).bigEndian, port: way.arrivingPort.bigEndian, zero: 0)
  }
}
