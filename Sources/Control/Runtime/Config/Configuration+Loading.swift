// SPDX-License-Identifier: Apache-2.0

internal import Inet
package import TOML

extension Configuration {
  /// Reads and validates a file with its folder. Throws all errors together, in line order.
  ///
  /// With `machine`, also validates against the host and loads the mesh passwords from their files
  /// or `environment`. If `waits` is true, a missing interface or address is not an error, because
  /// it may appear later. `clusterSettings` validates the host's keys, and returns TOML values by
  /// dotted key, which replace the defaults. `chooseUnderlay` resolves `interface = "auto"`.
  /// `running` is the configuration of the daemon that reads its files again.
  ///
  /// The files and settings of `copy` stand in for those at `path`.
  package static func load(
    path: String, copy: ConfigurationCopy? = nil, against machine: MachineFacts? = nil,
    environment: [String: String] = [:], waits: Bool = false, running: Configuration? = nil,
    chooseUnderlay: (Configuration) -> String? = { _ in nil },
    clusterSettings: (Mesh) throws -> [String: String] = { _ in [:] }
  ) throws(ConfigurationErrors) -> Configuration {
    let reader: ConfigurationReader =
      try copy?.reader() ?? ConfigurationReader(ConfigurationFiles(path: path), isFragment: false)
    var (configuration, issues) = read(reader, clusterSettings)
    try configuration.checkRangeIsKept(from: running)
    if let machine {
      // An interface of that name keeps its meaning.
      if configuration.underlay.isAutomatic, machine.interface(named: "auto") == nil {
        configuration.underlay.interface = chooseUnderlay(configuration)
      }
      configuration.check(against: machine, into: &issues)
      configuration.mesh.ifPresent?.readPasswords(from: environment, into: &issues)
      configuration.listedMembership = configuration.mesh.readListedMembership(into: &issues)
    }
    if configuration.sources.isMainFileEmpty, issues.errors(waits: waits) != nil {
      // The likely cause of the errors in the folder.
      issues.add(line: nil, key: "", "is empty", accepted: "")
    }
    if let errors = issues.errors(waits: waits) { throw errors }
    configuration.remarks = issues.remarks
    return configuration
  }

  /// Blames the range if it has moved away from the default subnet of the daemon or the token.
  private func checkRangeIsKept(from running: Configuration?) throws(ConfigurationErrors) {
    guard let subnet: IPv4Prefix = self.ipam.strayDefaultSubnet else { return }
    var issues = ConfigurationIssueCollector(sources: sources)
    let keysLine: Int? = self.mesh.line(of: \.tokenFile) ?? self.mesh.line(of: \.keysDirectory)
    let advice: String = "to change a cluster's range, see docs/how-to/range.md"
    if let running, running.fixedKeys(changedIn: self).contains("ipam.range") {
      issues.add(
        self.ipam, \.range, "cannot change on a running host",
        accepted: "\(running.ipam.network); \(advice)")
    } else if self.ipam.line(of: \.defaultSubnet) == keysLine {
      issues.add(
        self.ipam, \.range, "does not contain \(subnet), the default subnet of the cluster",
        accepted: "the range of the other hosts, which applies without this key; \(advice)")
    }
    if let errors = issues.errors() { throw errors }
  }

  /// Parses and validates `text`; `file` is used only in messages.
  package static func parse(
    text: String, file: String, against machine: MachineFacts? = nil
  ) throws(ConfigurationErrors) -> Configuration {
    var files = ConfigurationFiles(named: file)
    files.add(file, text: text, as: .toml)
    return try parse(files, against: machine)
  }

  /// Throws all errors together, in line order. Parsing a file stops at its first syntax error.
  package static func parse(
    _ files: ConfigurationFiles, against machine: MachineFacts? = nil
  ) throws(ConfigurationErrors) -> Configuration {
    var (configuration, issues) = read(ConfigurationReader(files, isFragment: false))
    if let machine { configuration.check(against: machine, into: &issues) }
    if let errors = issues.errors() { throw errors }
    return configuration
  }

  /// The errors and remarks that hold on any machine. A fragment lacks its main file.
  package static func issues(in files: ConfigurationFiles, isFragment: Bool) -> [ConfigurationIssue]
  {
    var reader = ConfigurationReader(files, isFragment: isFragment)
    let result: Configuration = reader.read()
    var errors: [ConfigurationIssue] = reader.issues.errors()?.issues ?? []
    // The token or the main file may set the range that the subnet has to be in.
    if result.ipam.range == nil, isFragment || result.mesh.keysPath != nil {
      errors.removeAll { $0.key == "ipam.default_subnet" && $0.message.contains("not within") }
    }
    return errors + reader.issues.remarks
  }

  private static func read(
    _ unread: ConfigurationReader,
    _ clusterSettings: (Mesh) throws -> [String: String] = { _ in [:] }
  ) -> (Configuration, ConfigurationIssueCollector) {
    var reader: ConfigurationReader = unread
    var configuration: Configuration = reader.read()
    if let mesh = configuration.mesh.ifPresent, mesh.keysPath != nil {
      let key: KeyPath<MeshSchema, Setting<String?>> =
        mesh.tokenFile == nil ? \.keysDirectory : \.tokenFile
      do {
        let root: [String: TOMLNode] = try adding(
          clusterSettings(mesh), to: unread.rootTable, line: mesh.line(of: key) ?? 1)
        reader = unread
        reader.rootTable = root
        configuration = reader.read()
      } catch {
        reader.issues.add(mesh, key, "\(error)", accepted: "")
      }
    }
    return (configuration, reader.issues)
  }

  /// Adds the keys that the files do not set. Errors in their values are reported at `line`.
  private static func adding(
    _ defaults: [String: String], to root: [String: TOMLNode], line: Int
  ) throws(ConfigurationErrors) -> [String: TOMLNode] {
    var root: [String: TOMLNode] = root
    for (key, value) in defaults {
      let added = try TOMLFile.members(of: "\(key) = \(value)", file: "the token", firstLine: line)
      root.merge(added) { $0.adding($1) }
    }
    return root
  }
}

extension Configuration.Underlay {
  /// Whether the files leave the choice of the interface to weftd.
  package var isAutomatic: Bool {
    storage.nodes[schema.interface.name]?.content == .text("auto") && !self.mode.isTapped
  }
}
