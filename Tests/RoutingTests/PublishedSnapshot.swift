// SPDX-License-Identifier: Apache-2.0

import Forwarding
import Inet
import Routing
import Tables
import TestSupport

/// Snapshot memory large enough for the default limits.
func roomySnapshotMemory() throws -> SnapshotMemory {
  try SnapshotMemory(pageCount: 1024, entryCountMax: 131_072)
}

/// A model with ports 0 to 3, which floods reach, and endpoints 0 and 1 behind port 9.
func model(
  _ memory: SnapshotMemory, seed: UInt64 = testSeed(),
  options: ForwardingModel.Options = ForwardingModel.Options()
) throws -> ForwardingModel {
  var model = try ForwardingModel(memory: memory, seed: seed, options: options)
  for port in 0..<4 { model.addPort(port: port) }
  model.addPort(PortIndex(9), receivesFloods: false)
  for host in 1...2 {
    _ = model.addEndpoint(
      address: UnderlayAddress(bits: 0xC000_0200 + UInt32(host)), network: VirtualNetwork(bits: 7),
      underlayPort: PortIndex(9))
  }
  return model
}

extension ForwardingModel {
  mutating func addPort(port number: Int) {
    addPort(PortIndex(UInt16(number)), receivesFloods: true)
  }

  mutating func learn(_ station: Int, at location: Location, _ nowSeconds: UInt64 = 0) {
    learn(MACLearnEvent(mac: stationMAC(station).bits, location: location), nowSeconds: nowSeconds)
  }
}

func stationMAC(_ number: Int) -> MACAddress {
  MACAddress(bits: 0x02_00_00_00_00_00 + UInt64(number))
}

func port(_ number: Int) -> Location { Location(PortIndex(UInt16(number))) }

func endpoint(_ number: Int) -> Location { Location(EndpointIndex(UInt16(number))) }

extension ForwardingSnapshot {
  func station(_ number: Int) -> MACTableEntry? {
    let value = stations.value(for: SnapshotTableKey.station(stationMAC(number)))
    return value == PagedTableReader.missing ? nil : MACTableEntry(value: value)
  }

  func source(_ address: UnderlayAddress, _ network: VirtualNetwork) -> EndpointIndex? {
    let value = sources.value(for: SnapshotTableKey.source(address, network, seed: sources.seed))
    return value == PagedTableReader.missing ? nil : EndpointIndex(UInt16(value))
  }

  var flood: (ports: [UInt16], endpoints: [UInt16]) {
    let ports = floodPorts
    let endpoints = floodEndpoints
    return ((0..<ports.count).map { ports[$0] }, (0..<endpoints.count).map { endpoints[$0] })
  }
}
