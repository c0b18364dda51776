// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import FoundationEssentials
package import Inet
internal import Sealing
internal import Store

/// The persisted peer name of a host without `mesh.name`, with a hardware fingerprint. Field names
/// are part of the storage format.
///
/// The fingerprint lets a machine keep its name when its machine-id changes, and detects a clone
/// with a copied store.
struct PersistedPeerName: Codable, Equatable {
  /// The key of the single store record.
  static let recordName: String = "machine"
  /// Deletes the record, so that the next start derives a new name.
  static let removal = StoreChange(.identity, recordName, PersistedPeerName?.none)

  private(set) var name: PeerName
  /// The name that `DefaultPeerName` derived for this machine.
  private let derived: PeerName
  /// A digest of the DMI UUID. The UUID itself is readable only by root.
  private let board: [UInt8]?
  /// The MAC addresses of the NICs.
  private var cards: [MACAddress]

  /// `name` is the freshly derived peer name.
  init(name: PeerName, board: [UInt8]?, cards: [MACAddress]) {
    (self.name, derived) = (name, name)
    self.board = board.map { Array(SHA256.digest(of: $0).prefix(8)) }
    self.cards = cards.sorted { $0.bits < $1.bits }
  }

  /// The store change that persists this identity.
  var record: StoreChange { StoreChange(.identity, Self.recordName, self) }

  /// Returns this identity with the stored peer name, if `known` describes the same machine.
  func succeeding(_ known: PersistedPeerName?) -> PersistedPeerName {
    guard let known else { return self }
    // At boot the NICs may not be there yet.
    let hasItsCard: Bool =
      cards.isEmpty || known.cards.isEmpty
      ? board != nil : cards.contains(where: known.cards.contains)
    guard derived == known.derived || board == known.board && hasItsCard else { return self }
    var same: PersistedPeerName = self
    same.name = known.name
    if cards.isEmpty { same.cards = known.cards }
    return same
  }
}

/// Derives a stable peer name from the machine's identity. It matches Weave Net's, so a migrated
/// host keeps its identity in the cluster.
package enum DefaultPeerName {
  /// Derives the name from the machine-id and DMI UUID under `root`, or randomly if neither is
  /// readable.
  ///
  /// `bridge`, the MAC address of an existing `weave` bridge, takes precedence because it was the
  /// host's peer name.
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

  /// Forces the bits into a locally administered unicast MAC address, which is never zero.
  private static func local(_ bits: UInt64) -> PeerName {
    PeerName(bits: bits & ~(1 << 40) | 1 << 41)
  }

  private static func first(of paths: [String], below root: String) -> [UInt8]? {
    paths.lazy.compactMap { path in
      (try? Data(contentsOf: URL(filePath: root).appending(path: path))).map { [UInt8]($0) }
    }.first { !$0.isEmpty }
  }
}
