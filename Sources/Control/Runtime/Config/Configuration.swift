// SPDX-License-Identifier: Apache-2.0

package import HostAPI
import Inet
package import TOML

/// The sections of a configuration file, in the order of the reference.
package final class ConfigurationSchema: Sendable {
  let general = GeneralSchema()
  package let underlay = UnderlaySchema()
  package let dpdk = DPDKSchema()
  package let workers = WorkersSchema()
  package let overlay = OverlaySchema()
  package let api = APISchema()
  package let attachments = AttachmentsSchema()
  package let store = StoreSchema()
  package let mesh = MeshSchema()
  package let ipam = IPAMSchema()
  package let dns = DNSSchema()
  package let docker = DockerSchema()
  package let discovery = DiscoverySchema()
  package let firewall = FirewallSchema()
  package let isolation = IsolationSchema()
  package let metrics = MetricsSchema()
  package let flows = FlowsSchema()
  package let ui = UISchema()
  let network = NetworkSchema()
  let service = ServiceSchema()
  let export = ExportSchema()
  let `import` = ImportSchema()
  let name = NameSchema()
  let expose = ExposeSchema()
  let vtep = VTEPSchema()
  let port = PortSchema()
  let fault = FaultSchema()

  package static let shared = ConfigurationSchema()

  static let sections: [(header: SectionHeader, settings: [any AnySetting])] =
    Mirror(reflecting: shared).children.compactMap { $0.value as? any SectionSchema }
    .map { ($0.header, $0.settings) }
}

/// weftd's configuration, with a property for each section and each top-level key.
@dynamicMemberLookup
package struct Configuration: Sendable {
  package typealias Underlay = ConfigurationSection<UnderlaySchema>
  package typealias Mesh = ConfigurationSection<MeshSchema>
  package typealias DNS = ConfigurationSection<DNSSchema>
  package typealias Isolation = ConfigurationSection<IsolationSchema>
  package typealias Flows = ConfigurationSection<FlowsSchema>

  package static let fileLengthMax: Int = TOMLFile.lengthMax

  package var sources: SourceMap
  /// The name of the main file, for messages.
  package var file: String { sources.mainFile }
  package var vteps: [VTEP] = []
  /// The `[[port]]` sections; each request passes `validated()`.
  package var ports: [AttachRequest] = []
  package var faults: [FaultInjectionRule] = []
  /// What the files declare for any host; see `declarations(on:)`.
  package var declarations: [Declaration] = []
  /// Nil unless `mesh.members_file` is set and has been loaded.
  package var listedMembership: ListedMembership?
  /// Warnings that do not prevent a start.
  package var remarks: [ConfigurationIssue] = []
  /// The files that the repeated sections and policies were read from.
  package var files: [ConfigurationFile] = []
  /// Replaces the nickname as the name that `hosts` matches, once the host has been renamed.
  package var changedHostName: String?
  /// The number of the first line in the file that names each VTEP address.
  var vtepLines: [UnderlayAddress: Int] = [:]
  private var sections: [String: SectionStorage] = [:]

  /// The configuration of an empty file.
  package init(file: String = "") { sources = SourceMap(mainFile: file) }

  package subscript<Schema>(
    dynamicMember section: KeyPath<ConfigurationSchema, Schema>
  ) -> ConfigurationSection<Schema> {
    get {
      let schema: Schema = ConfigurationSchema.shared[keyPath: section]
      return ConfigurationSection(schema: schema, storage: self[section: schema.header.name])
    }
    set { self[section: newValue.schema.header.name] = newValue.storage }
  }

  package subscript<Value>(dynamicMember key: KeyPath<GeneralSchema, Setting<Value>>) -> Value {
    get { self.general[dynamicMember: key] }
    set { self.general[dynamicMember: key] = newValue }
  }

  subscript(section name: String) -> SectionStorage {
    get { sections[name] ?? SectionStorage() }
    set { sections[name] = newValue }
  }
}

extension Configuration: Equatable {
  /// Compares the values, but not their lines or the secrets that were loaded.
  package static func == (left: Configuration, right: Configuration) -> Bool {
    guard left.vteps == right.vteps, left.ports == right.ports, left.faults == right.faults,
      left.changedDeclarationKinds(in: right).isEmpty
    else {
      return false
    }
    return ConfigurationSchema.sections.allSatisfy { header, settings in
      let (one, other) = (left[section: header.name], right[section: header.name])
      return (header.kind != .featureSwitch || one.isPresent == other.isPresent)
        && settings.allSatisfy { $0.isEqual(one, other) }
    }
  }
}

// MARK: - Reloading

/// The keys and sections that differ between a running configuration and a reloaded file.
package struct ConfigurationChanges: Equatable, Sendable {
  /// The dotted keys and section names whose changes the reload applied.
  package var taken: [String] = []
  /// The dotted keys and section names whose changes need a restart.
  package var waiting: [String] = []

  /// Replaces a list of repeated sections, unless only the order differs.
  fileprivate mutating func replace<Element: Hashable>(
    _ running: inout [Element], with file: [Element], of schema: some SectionSchema
  ) {
    guard Set(running) != Set(file) else { return }
    running = file
    taken.append(schema.header.name)
  }
}

extension Configuration {
  /// Applies the values of `file` that need no restart.
  @discardableResult
  package mutating func adopt(_ file: Configuration) -> ConfigurationChanges {
    var changes = ConfigurationChanges()
    for (header, settings) in ConfigurationSchema.sections where header.kind != .repeated {
      let (old, new) = (self[section: header.name], file[section: header.name])
      let isSwitched: Bool = header.kind == .featureSwitch && old.isPresent != new.isPresent
      if isSwitched { changes.waiting.append(header.name) }
      let isComparable: Bool =
        header.feature.map { self[section: $0].isPresent == file[section: $0].isPresent } ?? true
      for setting in settings where isComparable || setting.ignoresFeature {
        let name: String = setting.name
        let hasSameSecrets: Bool = old.secrets[name, default: []] == new.secrets[name, default: []]
        if !isSwitched, hasSameSecrets, setting.isEqual(old, new) { continue }
        if setting.reload.applies(from: self, to: file) {
          self[section: header.name].copy(name, from: new)
          changes.taken.append(header.path(of: name))
        } else {
          changes.waiting.append(header.path(of: name))
        }
      }
    }
    let keepsFiles: Bool =
      self.mesh.keyFile == file.mesh.keyFile && self.mesh.membersFile == file.mesh.membersFile
    if keepsFiles, listedMembership != file.listedMembership {
      listedMembership = file.listedMembership
      changes.taken.append("mesh.members_file")
    }
    let schema: ConfigurationSchema = .shared
    changes.replace(&vteps, with: file.vteps, of: schema.vtep)
    changes.replace(&ports, with: file.ports, of: schema.port)
    changes.replace(&faults, with: file.faults, of: schema.fault)
    changes.taken += changedDeclarationKinds(in: file)
    declarations = file.declarations
    files = file.files
    remarks = file.remarks
    changedHostName = file.changedHostName
    return changes
  }
}
