// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import FoundationEssentials
internal import IPAM
internal import Store

/// The JSON records in one database file of podman: SQLite or, before podman 4.8, BoltDB.
struct PodmanStorage {
  /// The path of podman's database file.
  let path: String
  private let lockSecondsMax: Int
  /// The contents of a BoltDB database; nil for SQLite.
  private let bolt: BoltFile?

  /// The files that exist in the places that podman's configuration names.
  static var usualPaths: [String] {
    let roots: [String] = values(of: "graphroot", in: "storage") + ["/var/lib/containers/storage"]
    // A transient store is in the temporary directory.
    let others: [String] = ["static_dir", "tmp_dir"].flatMap { values(of: $0, in: "containers") }
    let paths: [String] =
      roots.flatMap { ["\($0)/db.sql", "\($0)/libpod/bolt_state.db"] }
      + (others + ["/run/libpod"]).map { "\($0)/bolt_state.db" }
    return paths.filter(FileManager.default.fileExists(atPath:))
  }

  private static func values(of key: String, in file: String) -> [String] {
    ["/etc", "/usr/share"].compactMap { folder in
      let data: Data? = FileManager.default.contents(atPath: "\(folder)/containers/\(file).conf")
      let line: Substring? = String(decoding: data ?? Data(), as: UTF8.self).split(separator: "\n")
        .first { $0.drop(while: \.isWhitespace).hasPrefix(key) }
      return line?.split { $0 == "\"" || $0 == "'" }.dropFirst().first.map(String.init)
    }
  }

  init(path: String, lockSecondsMax: Int) throws {
    (self.path, self.lockSecondsMax) = (path, lockSecondsMax)
    bolt = path.hasSuffix(".sql") ? nil : try BoltFile(Array(Data(contentsOf: URL(filePath: path))))
  }

  func container(_ id: String) throws -> (configuration: Data, state: Data)? {
    let values: [Data] =
      try bolt.map { try records(["config", "state"], of: id, in: "ctr", $0) }
      ?? query(
        "SELECT c.JSON, s.JSON FROM ContainerConfig c JOIN ContainerState s USING (ID) "
          + "WHERE ID = ?",
        id)
    return values.count == 2 ? (values[0], values[1]) : nil
  }

  func containerIDs() throws -> [String] {
    try bolt.map { Array(try $0.values(in: "ctr").keys) }
      ?? query("SELECT ID FROM ContainerConfig").map { String(decoding: $0, as: UTF8.self) }
  }

  func podConfiguration(_ id: String) throws -> Data? {
    try
      (bolt.map { try records(["config"], of: id, in: "pod", $0) }
      ?? query("SELECT JSON FROM PodConfig WHERE ID = ?", id)).first
  }

  /// Returns the configurations of the containers that use any namespace of a container.
  func dependants(of id: String) throws -> [Data] {
    guard let bolt else {
      return try query(
        "SELECT JSON FROM ContainerDependency JOIN ContainerConfig USING (ID) "
          + "WHERE DependencyID = ?",
        id)
    }
    guard let own = try bolt.values(in: "ctr")[id],
      let dependants = try bolt.values(of: own)["dependencies"]
    else { return [] }
    return try bolt.values(of: dependants).keys.sorted().flatMap {
      try records(["config"], of: $0, in: "ctr", bolt)
    }
  }

  /// Returns the IDs of the containers that own a network namespace, by the namespace's path.
  /// With `onlyShared`, omits the containers that no other container depends on.
  func namespaceOwners(onlyShared: Bool) throws -> [String: String] {
    var owners: [String: String] = [:]
    if let bolt {
      for (id, bucket) in try bolt.values(in: "ctr") {
        let values: [String: ArraySlice<UInt8>] = try bolt.values(of: bucket)
        let isShared: Bool = try values["dependencies"].map(bolt.values(of:))?.isEmpty == false
        guard let path = values["netns"], isShared || !onlyShared else { continue }
        owners[String(decoding: path, as: UTF8.self)] = id
      }
    }
    let filter: String =
      onlyShared ? " WHERE ID IN (SELECT DependencyID FROM ContainerDependency)" : ""
    var rest: ArraySlice<Data> =
      bolt == nil ? try query("SELECT ID, JSON FROM ContainerState" + filter)[...] : []
    while let id = rest.popFirst(), let state = rest.popFirst() {
      // One damaged record must not hide the other containers.
      guard let path = (try? JSONCoding.decode(JSONValue.self, from: state))?["netns"].string
      else { continue }
      owners[path] = String(decoding: id, as: UTF8.self)
    }
    return owners
  }

  private func query(_ text: String, _ keys: String...) throws -> [Data] {
    try ForeignDatabase.values(of: text, for: keys, at: path, waitingSeconds: lockSecondsMax)
      .map { Data($0) }
  }

  private func records(
    _ keys: [String], of id: String, in kind: String, _ bolt: BoltFile
  ) throws -> [Data] {
    guard let bucket = try bolt.values(in: kind)[id] else { return [] }
    let values: [String: ArraySlice<UInt8>] = try bolt.values(of: bucket)
    return keys.compactMap { values[$0].map { Data($0) } }
  }
}
