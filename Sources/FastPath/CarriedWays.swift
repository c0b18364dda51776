// SPDX-License-Identifier: Apache-2.0

import CPrograms
import ControlPlane
import Forwarding
import HostNetwork
import Inet
import Routing
import Wire

/// The hosts with which the kernel exchanges frames.
struct CarriedWays {
  /// Why what they send passes the engine; nil if it does not.
  private(set) var trouble: String?

  private let programs: TrafficPrograms
  /// Nil while there is `trouble`.
  private var opener: Opener?
  private var ways: [Location: KernelWay] = [:]
  private var addresses: [SocketAddress] = []

  init(_ programs: TrafficPrograms, _ opener: Opener) {
    self.programs = programs
    self.opener = opener
  }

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

  /// Makes another opener if somebody has broken this one; due each second.
  mutating func mend() {
    guard opener?.isIntact != true else { return }
    end()
    do { opener = try Opener(programs) } catch { return note(error) }
    trouble = nil
    furnish()
    enter(ways)
  }

  /// Has all that arrives go to the engine.
  mutating func end() {
    for way in ways.values { programs.sources[Self.key(way)] = nil }
    opener = nil
    Opener.removeDevices()
  }

  private mutating func furnish() {
    do {
      try opener?.receive(at: Set(addresses.map(\.address)), Set(ways.values.map(\.arrivingPort)))
    } catch {
      end()
      note(error)
    }
  }

  private mutating func note(_ error: HostNetworkError) {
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
      programs.sources[Self.key(way)] = opener.map {
        cprograms_source(location: location.bits, opener: UInt32($0.gate.rawValue), pause_end: 0)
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
