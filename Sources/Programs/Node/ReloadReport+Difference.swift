// SPDX-License-Identifier: Apache-2.0

internal import Config
internal import HostAPI
internal import MeshAPI
internal import Posix
internal import TOML

extension ReloadReport {
  /// `obstacle` is the reason for which the daemon cannot be replaced, if any.
  init(from running: Configuration, to file: Configuration, hostName: String, obstacle: String?) {
    self.init(file: running.file)
    var reloaded: Configuration = running
    // Declarations are listed by name, and only those for this host.
    reloaded.declarations = file.declarations
    let keys: ConfigurationChanges = reloaded.adopt(file)
    for key in keys.taken + keys.waiting {
      let sections: [Change] = running.changes(ofRepeatedSection: key, in: file)
      guard sections.isEmpty else {
        changes += sections
        continue
      }
      let (old, new): (String?, String?) = (running.written(key), file.written(key))
      // A section that comes or goes stands for its defaults.
      if old ?? new == nil, keys.waiting.contains(where: { key.hasPrefix("\($0).") }) { continue }
      let action: Change.Action =
        (old == nil) == (new == nil) ? .changed : old == nil ? .added : .removed
      var change = Change(action, key)
      if old != new, old ?? new != "[\(key)]" { (change.from, change.to) = (old, new) }
      change.handover = keys.waiting.contains(key)
      changes.append(change)
    }
    changes += running.declarationChanges(to: file, hostName: hostName).map {
      Change(Change.Action(rawValue: $0.action) ?? .changed, "\($0.kind) \($0.name)")
    }
    warnings = file.remarks.map(\.description) + running.disconnections(by: file)
    let rangeAdvice: String? = running.adviceOnRange(changedIn: file)
    errors = running.fixedKeys(changedIn: file).map { (key: String) -> String in
      let advice: String? = key == "ipam.range" ? rangeAdvice : nil
      return "\(key) cannot change on a running host: undo the change, or "
        + (advice ?? "stop the containers and restart weftd")
    }
    if needsHandover, rangeAdvice == nil, let obstacle {
      errors.append(
        "\(keys.waiting.joined(separator: ", ")) cannot be reloaded, because \(obstacle): "
          + "restart weftd")
    }
    if let loss: String = running.keyLoss {
      if needsHandover { errors.append(loss) } else { warnings.append(loss) }
    }
    changed = !changes.isEmpty && errors.isEmpty
  }
}

extension Configuration {
  /// A message if a key file of this running host is gone. With a token, a start would not fail,
  /// but make a new key that the cluster refuses.
  var keyLoss: String? {
    guard let directory: String = self.mesh.keysPath else { return nil }
    let paths: [String] = [KeyFiles.hostKey, KeyFiles.membership].map { "\(directory)/\($0)" }
    return paths.first { !Files.exists($0) }.map {
      "\($0) is missing, so a restart would cost this host its membership: restore the file, or "
        + "'weft remove' this host and join again"
    }
  }

  /// Replaces the advice to restart, as a host that restarts alone with another range gets no
  /// addresses. One host can turn its allocation on or off by itself.
  func adviceOnRange(changedIn file: Configuration) -> String? {
    guard fixedKeys(changedIn: file).contains("ipam.range"), self.ipam.range != .nothing,
      file.ipam.range != .nothing
    else { return nil }
    return "change the range on all hosts together, as docs/how-to/range.md describes"
  }

  /// A message if the main file has become empty.
  func truncation(in next: Configuration) -> String? {
    guard next.sources.isMainFileEmpty, !sources.isMainFileEmpty else { return nil }
    return "\(file) is empty: restore the file, or write a comment into it if that is intended"
  }
}
