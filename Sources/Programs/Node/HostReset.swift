// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Config
internal import FastPath
internal import FoundationEssentials
internal import HostNetwork
internal import Posix
internal import Store

/// Completes `weft reset` and uninstallation: sets the store aside and removes kernel state.
package enum HostReset {
  /// The records that describe the local Docker engine rather than the cluster.
  private static let localKinds: [StoreRecordKind] = [.dockerNetwork, .dockerContainer]

  /// Opens the store. One that is marked as reset is first renamed and replaced by a new store.
  static func openStore(at path: String) throws(StoreError) -> (StoreWriter, StoredState) {
    let (writer, stored) = try StoreWriter.open(path: path)
    guard stored.records.keys.contains(where: { $0.kind == StoreRecordKind.reset.rawValue }) else {
      return (writer, stored)
    }
    writer.close()
    return try replaceStore(stored, at: path)
  }

  /// Renames a closed store, and opens a new one that has only its local records and `changes`.
  static func replaceStore(
    _ stored: StoredState, at path: String, adding changes: [StoreChange] = []
  ) throws(StoreError) -> (StoreWriter, StoredState) {
    let file: String = URL(filePath: path).resolvingSymlinksInPath().path
    do { try setAside(file, with: ["-wal"]) } catch {
      throw .unreachable(path, "it belongs to a former cluster and cannot be renamed")
    }
    let local = stored.records.filter { localKinds.map(\.rawValue).contains($0.key.kind) }
    try StoreDatabase(path: file).write(local.map { .record($0, json: $1) } + changes)
    return try StoreWriter.open(path: path)
  }

  /// Renames a file to `PATH.reset-N`, with the first unused N, along with the files that have one
  /// of `suffixes` appended. Missing files are skipped.
  static func setAside(_ path: String, with suffixes: [String] = []) throws {
    var number: Int = 1
    while Files.exists("\(path).reset-\(number)") { number += 1 }
    for suffix in [""] + suffixes where Files.exists(path + suffix) {
      try FileManager.default.moveItem(
        atPath: path + suffix, toPath: "\(path).reset-\(number)\(suffix)")
    }
  }

  /// Removes the kernel state of the configuration at `path`, unless a daemon is running.
  package static func uninstall(configuredAt path: String) {
    guard !DaemonLock.isTaken else { return }
    let configuration: Configuration? = try? Configuration.load(path: path)
    removeKernelState(
      underlay: configuration.flatMap { AutomaticUnderlay($0).recorded ?? $0.underlay.interface })
  }

  /// Removes what a stopped or killed weftd has left, except for the interfaces of containers.
  static func removeKernelState(underlay: String?) {
    FastPath.uninstall(underlay: underlay)
    _ = try? HostVethPair.remove()
    KernelPacketFilter.removeAll()
  }

  /// Whether the store records a division of the address range. True if the store is unreadable.
  static func hasAddresses(inStoreAt path: String) -> Bool {
    guard Files.exists(path) else { return false }
    guard let (writer, stored) = try? openStore(at: path) else { return true }
    writer.close()
    return !stored.ring.isEmpty
  }
}
