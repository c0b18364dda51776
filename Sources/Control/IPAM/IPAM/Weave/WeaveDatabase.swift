// SPDX-License-Identifier: Apache-2.0

internal import Gob
public import Inet

/// The state read from a Weave Net router's database, for migration.
public struct WeaveDatabase: Sendable, Equatable {
  /// The router's peer name, or nil if it did not run IPAM.
  public private(set) var name: PeerName?
  /// The configured peer addresses, as entered by the user.
  public private(set) var peers: [String] = []
  /// The IPAM allocation range, or nil without a ring.
  public private(set) var range: IPv4Prefix?
  /// The address ring, converted to Weft's persistent rows.
  public private(set) var ring: [PersistedRingChange] = []
  /// Allocations that do not belong to containers, with their holder IDs.
  public private(set) var reserved: [IPv4Prefix: String] = [:]

  /// Parses the contents of the database file.
  public init(file: [UInt8]) throws(WeaveDatabaseError) {
    let values: [String: ArraySlice<UInt8>] = try BoltFile(file).values(in: "top")
    guard values["version"]?.first == 1 else { throw WeaveDatabaseError("its version is not 1") }
    func value(_ key: String) throws -> GobValue? {
      var decoder = GobDecoder(Array(values[key] ?? []))
      return try decoder.next()
    }
    do {
      name = try value("peername").map { try IPAMGossipState.peer($0.uint(at: 0)) }
      peers = try value("directPeers")?.sequence(at: 0).map { try $0.string(at: 0) } ?? []
      if let gob = try value("ring") { try take(IPAMGossipState.ring(gob.structure(at: 0))) }
      for entry in try value("ownedAddresses")?.map(at: 0) ?? [] { try take(entry) }
    } catch {
      throw WeaveDatabaseError("\(error)")
    }
  }

  private mutating func take(_ saved: AddressRing) throws(WeaveDatabaseError) {
    let network = IPv4Prefix(
      IPv4Address(bits: saved.allocationRange.start),
      clamping: UInt8(32 - saved.allocationRange.count.trailingZeroBitCount))
    guard AddressRange(network) == saved.allocationRange else {
      throw WeaveDatabaseError("its range \(saved.allocationRange) is not a valid subnet")
    }
    range = network
    guard let name, !saved.isEmpty else { return }
    let head: PersistedRingRow = .ring(
      owner: name, allocationRange: saved.allocationRange, seeds: saved.seeds)
    ring =
      [PersistedRingChange(PersistedRingChange.ringKey, head)]
      + saved.entries.map(PersistedRingChange.entry)
  }

  private mutating func take(_ entry: GobMapEntry) throws {
    let holding: GobStructure = try entry.value.structure(at: 0)
    guard try !holding.bool("IsContainer") else { return }
    for value in try holding.sequence("Cidrs") {
      let cidr: GobStructure = try value.structure(at: 0)
      guard let bits = UInt32(exactly: try cidr.uint("Addr")),
        let prefix = IPv4Prefix(IPv4Address(bits: bits), length: Int(try cidr.int("PrefixLen")))
      else { throw WeaveDatabaseError("it contains an invalid address") }
      reserved[prefix] = try entry.key.string(at: 0)
    }
  }
}

/// An error in reading a Weave Net database.
public struct WeaveDatabaseError: Error, Equatable, CustomStringConvertible {
  public let description: String

  static let cutShort = WeaveDatabaseError("it is truncated")

  init(_ description: String) { self.description = description }
}
