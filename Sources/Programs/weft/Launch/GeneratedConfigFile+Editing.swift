// SPDX-License-Identifier: Apache-2.0

extension GeneratedConfigFile {
  var usesKeys: Bool { !(texts(of: "mesh.keys_directory") + texts(of: "mesh.token_file")).isEmpty }

  func setting(_ entry: Entry) -> GeneratedConfigFile {
    let parts: [Substring] = entry.line.split(separator: " = ", maxSplits: 1)
    let prefix: String = entry.section.isEmpty ? "" : "\(entry.section)."
    return setting(prefix + parts[0], to: String(parts[1]))
  }

  /// Returns the file with a dotted key set to a TOML value, or removed if the value is nil.
  ///
  /// All other lines stay, and the result counts as edited only if this file does.
  func setting(_ key: String, to value: String?) -> GeneratedConfigFile {
    var lines: [Substring] = text.split(omittingEmptySubsequences: false) {
      $0 == "\n" || $0 == "\r\n"
    }
    if lines.last == "" { lines.removeLast() }
    if !isEdited { lines.removeLast() }
    if isPackageDefault { lines.insert(Self.heading[...], at: 0) }
    let parts: [Substring] = key.split(separator: ".")
    let header: String = parts.count == 2 ? "[\(parts[0])]" : ""
    let name: Substring = parts.last ?? ""
    var (kept, section, isInList): ([Substring], String, Bool) = ([], "", false)
    for line in lines {
      let bare: String = Self.bare(line)
      if isInList || section == header && bare.hasPrefix("\(name)=") {
        isInList = (isInList || bare.hasPrefix("\(name)=[")) && !bare.hasSuffix("]")
        continue
      }
      if bare.hasPrefix("[") { section = bare }
      kept.append(line)
    }
    if let value {
      let assignment: Substring = "\(name) = \(value)"
      if header.isEmpty {
        kept.insert(assignment, at: kept.firstIndex { !Self.bare($0).isEmpty } ?? kept.count)
      } else if let index = kept.firstIndex(where: { Self.bare($0) == header }) {
        kept.insert(assignment, at: index + 1)
      } else {
        kept += [header[...], assignment, ""]
      }
    }
    let body: String = kept.map { "\($0)\n" }.joined()
    return GeneratedConfigFile(text: isEdited ? body : Self.marked(body), folder: folder)
  }
}
