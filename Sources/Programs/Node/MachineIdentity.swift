// SPDX-License-Identifier: Apache-2.0

internal import ControlPlane
internal import FoundationEssentials
package import Inet
internal import Sealing
internal import Store

/// What a host without `mesh.name` is called, and by what its store knows it again; the names of
/// its fields are stored.
///
/// A machine keeps its name when its machine-id changes. A clone has a copy of the store, too, but
/// other hardware.
struct MachineIdentity: Codable, Equatable {
  /// The name of its one record.
  static let recordName: String = "machine"
  /// What has the next start derive a name anew.
  static let removal = StoreChange(.identity, recordName, MachineIdentity?.none)

  /// What it is called.
  private(set) var name: PeerName
  /// What it would be called without a store (`DefaultPeerName`).
  private let derived: PeerName
  /// A digest of its board's UUID, which only root may read.
  private let board: [UInt8]?
  /// The addresses of its NICs.
  private var cards: [MACAddress]

  /// A machine as it is found, with the name that is derived from it.
  init(name: PeerName, board: [UInt8]?, cards: [MACAddress]) {
    (self.name, derived) = (name, name)
    self.board = board.map { Array(SHA256.digest(of: $0).prefix(8)) }
    self.cards = cards.sorted { $0.bits < $1.bits }
  }

  /// What has it stored.
  var record: StoreChange { StoreChange(.identity, Self.recordName, self) }

  /// The same with the name of the one that the store knows, if it is that machine.
  func succeeding(_ known: MachineIdentity?) -> MachineIdentity {
    guard let known else { return self }
    // At boot the NICs may not be there yet.
    let hasItsCard: Bool =
      cards.isEmpty || known.cards.isEmpty
      ? board != nil : cards.contains(where: known.cards.contains)
    guard derived == known.derived || board == known.board && hasItsCard else { return self }
    var same: MachineIdentity = self
    same.name = known.name
    if cards.isEmpty { same.cards = known.cards }
    return same
  }
}

/// What a host is called in the mesh when its configuration does not say.
///
/// It is the name that Weave Net gives the same host, so that a host keeps its place in a cluster
/// when it changes from one to the other: drawn from the machine's own identity, and so the same
/// after every restart.
package enum DefaultPeerName {
  /// The name of the host whose files are below `root`, drawn at random if none can be read.
  ///
  /// `bridge` is the address of an interface `weave`, if there is one, which was a name before.
  package static func derive(
    root: String = "/", bridge: MACAddress?, random: inout some RandomNumberGenerator
  ) -> PeerName {
    if let bridge { return PeerName(bits: bridge.bits) }
    let machine = first(of: ["etc/machine-id", "var/lib/dbus/machine-id"], below: root)
    let board = board(below: root)
    guard machine != nil || board != nil else {
      return local(UInt64.random(in: .min ... .max, using: &random))
    }
    let message = Array("9oBJ0Jmip-".utf8) + (machine ?? []) + (board ?? [])
    return local(SHA256.digest(of: message).prefix(6).reduce(0) { $0 << 8 | UInt64($1) })
  }

  /// The UUID of the mainboard or the virtual machine; nil if there is none.
  static func board(below root: String = "/") -> [UInt8]? {
    first(of: ["sys/class/dmi/id/product_uuid", "sys/hypervisor/uuid"], below: root)
  }

  /// The number as a unicast, locally administered address, which also is never unknown.
  private static func local(_ bits: UInt64) -> PeerName {
    PeerName(bits: bits & ~(1 << 40) | 1 << 41)
  }

  private static func first(of paths: [String], below root: String) -> [UInt8]? {
    paths.lazy.compactMap { path in
      (try? Data(contentsOf: URL(filePath: root).appending(path: path))).map { [UInt8]($0) }
    }.first { !$0.isEmpty }
  }
}
