// SPDX-License-Identifier: Apache-2.0

import DNS
import FoundationEssentials
import IPAMAPI
import Inet
import Policy
import ServiceAPI
import TOML

/// Turns sections with valid values, and policy files, into declarations. Needs no host.
struct DeclarationReader {
  /// The limit on the declarations in all files, whichever hosts they are for.
  static let countMax: Int = 2048
  /// The limit on the JSON of services and policies, which hosts send to each other.
  static let sharedSizeMax: Int = 1 << 20
  /// The limit on the values in all policy files, since aliases can make a short file expensive.
  private static let policyCostMax: Int = 400_000

  private(set) var issues: ConfigurationIssueCollector
  private var declarations: [Declaration] = []
  private var policyCost: Int = 0
  /// Nil for a fragment, whose other settings are unknown.
  private let config: Configuration?
  /// The DNS domain between dots, in lower case.
  private let suffix: String

  init(for config: Configuration?, issues: ConfigurationIssueCollector) {
    (self.config, self.issues) = (config, issues)
    var domain: DomainName = DNSZone().domain
    if case .domain(let given)? = config?.dns.domain { domain = given }
    suffix = ".\(domain)".lowercased()
  }

  // MARK: Sections

  mutating func add(_ section: ConfigurationSection<NetworkSchema>) {
    guard let name: String = section.name else { return }
    guard name != ImportRequest.defaultNetwork else {
      return issues.add(
        section, \.name, "\"default\" means the default subnet", accepted: "another name")
    }
    append(.network(NetworkRequest(name: name, subnet: section.subnet)), of: section)
  }

  mutating func add(_ section: ConfigurationSection<ServiceSchema>) {
    guard let name: String = section.name else { return }
    if section.address != nil, section.network != nil {
      issues.add(section, \.network, "is set beside address", accepted: "one of the two keys")
    }
    var service = BalancedService(name: name)
    service.address = section.address ?? .defaultSubnet
    (service.ports, service.publish) = (section.port ?? [], section.publish ?? [])
    service.replicas = section.replica ?? []
    for option in BalancedService.options {
      // The key's syntax has checked the value.
      if let value = section.storage.values[option.name] { _ = option.set(&service, "\(value)") }
    }
    do {
      try service.validate()
      try service.forRecordOfFiles.validate()
    } catch { return report(error, in: section) }
    let address: DeclaredAddress = section.network.map(Self.address(in:)) ?? .given(service.address)
    service.address = .defaultSubnet
    // The round trip gives the form in which hosts read the service back.
    let declared = DeclaredService(
      definition: service.forRecordOfFiles.fromRecord, address: address)
    append(.service(declared), of: section)
  }

  mutating func add(_ section: ConfigurationSection<ExportSchema>) {
    guard let name: String = section.name, let target = section.target else { return }
    do {
      let request = try PortForwardRequest(
        export: name, at: section.port, to: target, isUDP: section.udp)
      append(.forward(request), of: section)
    } catch { return report(error, in: section) }
    if IPv4Address(target.host) == nil {
      _ = shortName(target.host.lowercased(), section, \.target)
    }
  }

  mutating func add(_ section: ConfigurationSection<ImportSchema>) {
    guard let name: String = section.name, let target: String = section.target else { return }
    guard section.network != [] else { return issues.add(section, \.network, "the list is empty") }
    let request = ImportRequest(
      name: name, target: target, port: section.port, transport: section.udp ? .udp : nil,
      networks: section.network ?? [])
    do { try request.check() } catch { return report(error, in: section) }
    guard section.network == nil, let one = PortForwardDestination(rawValue: target) else {
      return append(.import(request), of: section)
    }
    let forward = PortForwardRequest(
      name: name, direction: .import, transport: request.transport ?? .tcp,
      port: request.port ?? one.port, target: one)
    append(.forward(forward), of: section)
  }

  mutating func add(_ section: ConfigurationSection<NameSchema>) {
    guard let typed: String = section.name, let addresses = section.address else { return }
    if addresses.isEmpty { issues.add(section, \.address, "the list is empty") }
    let name: String = shortName(typed, section, \.name)
    for address in addresses { append(.name(name, address), of: section) }
  }

  mutating func add(_ section: ConfigurationSection<ExposeSchema>) {
    let names: [String] = (section.name ?? []).map { shortName($0, section, \.name) }.sorted()
    var addresses: [DeclaredAddress] = (section.address ?? []).map { .given($0) }
    addresses += (section.network ?? []).map(Self.address(in:))
    if section.address == nil, section.network == nil { addresses = [.given(.defaultSubnet)] }
    for address in addresses {
      let exposed = DeclaredHostAddress(
        address: address, names: names, masquerades: !section.withoutMasquerade)
      append(.expose(exposed), of: section)
    }
  }

  mutating func add(policiesOf file: ConfigurationFile) {
    guard declarations.count <= Self.countMax, policyCost <= Self.policyCostMax else { return }
    let contents = PolicyFileParser.parse(Array(file.text.utf8), cost: &policyCost)
    guard policyCost <= Self.policyCostMax else {
      return issues.add(
        line: file.firstLine, key: "", "the policy files are too large together",
        accepted: "\(Self.policyCostMax) values in all, including expanded aliases")
    }
    for fault in contents.faults {
      issues.add(
        line: file.firstLine + fault.line - 1, key: "", fault.message, accepted: fault.accepted)
    }
    for warning in contents.warnings {
      issues.add(
        line: file.firstLine + warning.line - 1, key: "", warning.message,
        accepted: warning.accepted, weight: .hazard)
    }
    // A file that was cut short while it was written must not open what it closed.
    if contents.policies.isEmpty, contents.faults.isEmpty {
      issues.add(
        line: file.firstLine, key: "", "the file has no policy",
        accepted: "a NetworkPolicy; to end a policy, delete its file")
    }
    for (policy, line) in contents.policies {
      // The status judges by the namespaces that the cluster has.
      if policy.namespace != NetworkPolicy.defaultNamespace {
        issues.add(
          line: file.firstLine + line - 1, key: "",
          "\(policy.fullName) governs only the Kubernetes pods of its namespace, and no container",
          accepted: "no metadata.namespace", weight: .remark)
      }
      append(.policy(policy), line: file.firstLine + line - 1, hosts: [.all])
      if max(policy.rules(.ingress).count, policy.rules(.egress).count)
        > NetworkPolicy.ruleCountMax, let last = declarations.last
      {
        issues.add(last, "is too large", accepted: "\(NetworkPolicy.ruleCountMax) rules each way")
      }
    }
  }

  private static func address(in network: String) -> DeclaredAddress {
    network == ImportRequest.defaultNetwork ? .given(.defaultSubnet) : .network(network)
  }

  /// Gives all spellings of a name one form, and reports a name that the host cannot serve.
  private mutating func shortName<Schema, Value>(
    _ name: String, _ section: ConfigurationSection<Schema>, _ key: KeyPath<Schema, Setting<Value>>
  ) -> String {
    if config?.dns.domain == .nothing {
      issues.add(section, key, "DNS is disabled", accepted: "names only with a dns.domain")
    }
    guard name.contains(".") else { return name }
    let full: String = name.hasSuffix(".") ? name : name + "."
    if full.hasSuffix(suffix) {
      let label: Substring = full.dropLast(suffix.count)
      if !label.contains(".") { return String(label) }
    } else if let config, config.mesh.keysPath == nil || config.dns.line(of: \.domain) != nil {
      // With keys, the domain may come from a token that only the host has.
      issues.add(
        section, key, "\(name) is not within \(suffix.dropFirst())",
        accepted: "a name like db, or db\(suffix)")
    }
    return String(full.dropLast())
  }

  private mutating func append<Schema: DeclarationSchema>(
    _ content: Declaration.Content, of section: ConfigurationSection<Schema>
  ) {
    append(content, line: section.storage.line ?? 1, hosts: section.hosts)
  }

  private mutating func append(_ content: Declaration.Content, line: Int, hosts: [HostPattern]) {
    declarations.append(
      Declaration(
        content: content, subject: DeclarationSubject(content),
        place: "\(issues.sources.place(of: line))", line: line, hosts: hosts))
  }

  /// Reports the error of a request at the key that its field comes from.
  private mutating func report<Schema>(
    _ error: RequestValidationError, in section: ConfigurationSection<Schema>
  ) {
    let keys: [String: String] = [
      "ports": "port", "replicas": "replica", "networks": "network", "transport": "udp",
      "scope": "port",
    ]
    let key: String = error.field.map { keys[$0] ?? $0 } ?? "name"
    issues.add(
      line: section.storage.nodes[key]?.line ?? section.storage.line,
      key: section.schema.header.path(of: key), error.message, accepted: error.accepted)
  }

  // MARK: All declarations together

  /// Checks limits and conflicts, and returns the declarations in the order of their lines.
  mutating func finish() -> [Declaration] {
    guard declarations.count <= Self.countMax else {
      issues.addExcessOfDeclarations(at: declarations[Self.countMax].line)
      return []
    }
    declarations.sort { $0.line < $1.line }
    if config?.hasMesh == false, let first = declarations.first {
      issues.add(first, "needs a mesh", accepted: "declarations only beside a [mesh] section")
    }
    checkSharedSize()
    DeclarationConflicts.check(declarations, into: &issues)
    return declarations
  }

  private mutating func checkSharedSize() {
    var size: Int = 0
    for one in declarations where ["service", "policy"].contains(one.subject.kind) {
      size += (try? JSONCoding.compact(one.content).count) ?? 0
      guard size > Self.sharedSizeMax else { continue }
      return issues.add(
        one, "exceeds the room for services and policies",
        accepted: "\(Self.sharedSizeMax >> 20) MiB of them in all, counted as JSON")
    }
  }
}

extension ConfigurationIssueCollector {
  mutating func add(_ declaration: Declaration, _ message: String, accepted: String) {
    add(
      line: declaration.line, key: declaration.subject.kind,
      "\(declaration.subject.name) \(message)", accepted: accepted)
  }

  fileprivate mutating func addExcessOfDeclarations(at line: Int) {
    add(
      line: line, key: "", "there are too many declarations",
      accepted: "\(DeclarationReader.countMax) in all files, policies included")
  }
}

extension ConfigurationReader {
  mutating func readDeclarations(for config: Configuration) -> [Declaration] {
    let schema: ConfigurationSchema = .shared
    let all: [any DeclarationSchema] = [
      schema.network, schema.service, schema.export, schema.import, schema.name, schema.expose,
    ]
    let tables: [TOMLNode] = all.flatMap { one -> [TOMLNode] in
      if case .array(let nodes)? = rootTable[one.header.name]?.content { nodes } else { [] }
    }
    guard tables.count <= DeclarationReader.countMax else {
      issues.addExcessOfDeclarations(at: tables[DeclarationReader.countMax].line)
      return []
    }
    let (networks, services) = (valid(schema.network), valid(schema.service))
    let (exports, imports) = (valid(schema.export), valid(schema.import))
    let (names, addresses) = (valid(schema.name), valid(schema.expose))
    var reader = DeclarationReader(for: isFragment ? nil : config, issues: issues)
    for section in networks { reader.add(section) }
    for section in services { reader.add(section) }
    for section in exports { reader.add(section) }
    for section in imports { reader.add(section) }
    for section in names { reader.add(section) }
    for section in addresses { reader.add(section) }
    for file in files where file.format == .yaml { reader.add(policiesOf: file) }
    defer { issues = reader.issues }
    return reader.finish()
  }

  private mutating func valid<Schema>(_ schema: Schema) -> [ConfigurationSection<Schema>] {
    repeated(schema).filter(\.isValid).map(\.section)
  }
}
