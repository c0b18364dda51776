// SPDX-License-Identifier: Apache-2.0

import TOML

extension Configuration {
  /// The changed keys that even a handover cannot apply, because the host would lose its identity,
  /// its addresses or its API.
  package func fixedKeys(changedIn file: Configuration) -> [String] {
    let keepsMesh: Bool = hasMesh && file.hasMesh
    let keys: Set<String> = Set([self.mesh.keysPath, file.mesh.keysPath].compactMap(\.self))
    let changed: KeyValuePairs<String, Bool> = [
      "api.socket": self.api.socket != file.api.socket,
      "store.path": self.store.path != file.store.path && storePath != file.storePath,
      "store.owner": self.store.owner != file.store.owner,
      "mesh": hasMesh && !file.hasMesh,
      "mesh.name": keepsMesh && self.mesh.name != file.mesh.name,
      "mesh.keys_directory": keys.count > 1,
      "ipam.range": keepsMesh && self.ipam.network != file.ipam.network,
    ]
    return changed.filter(\.value).map(\.key)
  }

  /// The value of a dotted key, or the header of a section; nil if the files do not have it.
  package func written(_ key: String) -> String? {
    let parts: [String] = key.split(separator: ".").map(String.init)
    if parts.count == 2 { return self[section: parts[0]].nodes[parts[1]]?.written }
    return self[section: key].isPresent ? "[\(key)]" : self[section: ""].nodes[key]?.written
  }
}
