// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials

/// Puts weft-cni and its list of plugins where the host's runtime looks for them.
struct Installation {
  private static let listName: String = "10-weft.conflist"

  private let program: String
  private let list: String
  private let programFolder: String
  private let listFolder: String
  private var hasList: Bool = false
  /// When a list that could not be written is tried again.
  private var next: ContinuousClock.Instant?

  init(_ settings: Settings) {
    program = settings["WEFT_CNI_PROGRAM"] ?? "/usr/bin/weft-cni"
    list = settings["WEFT_CNI_LIST"] ?? "/usr/share/weft/\(Self.listName)"
    programFolder = settings["WEFT_CNI_BIN_DIR"] ?? "/host/cni/bin"
    listFolder = settings["WEFT_CNI_CONF_DIR"] ?? "/host/cni/net.d"
  }

  /// The runtime does not call it before there is the list.
  func installProgram() throws(KubeError) {
    try copy(program, to: "\(programFolder)/weft-cni", mode: 0o755)
    for problem in problems { Log.warning(problem) }
  }

  /// Installs the list once weftd knows the policies: a pod that started sooner would be open.
  mutating func attend(to courier: Courier, at now: ContinuousClock.Instant) {
    guard !hasList, courier.hasDelivered, now >= next ?? now else { return }
    do {
      try copy(list, to: "\(listFolder)/\(Self.listName)", mode: 0o644)
      hasList = true
    } catch {
      Log.warning("\(error); a new node gets no pods until then")
      next = now + .seconds(30)
    }
  }

  /// Takes both off the host, the list first.
  func remove() throws(KubeError) {
    for path in ["\(listFolder)/\(Self.listName)", "\(programFolder)/weft-cni"] {
      try Host.remove(path)
    }
  }

  /// What else on the host keeps pods from getting their network.
  var problems: [String] {
    struct List: Decodable {
      struct Plugin: Decodable { let type: String }
      let plugins: [Plugin]
    }
    let files = FileManager.default
    let plugins = (try? JSONDecoder().decode(List.self, from: Host.read(list)))?.plugins ?? []
    let missing = plugins.map(\.type).filter { !files.fileExists(atPath: "\(programFolder)/\($0)") }
    let earlier = ((try? files.contentsOfDirectory(atPath: listFolder)) ?? []).filter { name in
      name < Self.listName && [".conf", ".conflist", ".json"].contains { name.hasSuffix($0) }
    }
    return missing.map { "the host has no plugin \($0): install the CNI reference plugins" }
      + earlier.map {
        "container runtimes will use \($0) instead of \(Self.listName): remove it from the host"
      }
  }

  private func copy(_ source: String, to target: String, mode: UInt32) throws(KubeError) {
    try Host.replace(target, with: Host.read(source), mode: mode)
    Log.info("installed \(target)")
  }
}
