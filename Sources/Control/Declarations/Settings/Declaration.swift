// SPDX-License-Identifier: Apache-2.0

package import APICore
package import IPAMAPI
package import Inet
package import Policy
package import ServiceAPI
import TOML

/// Something that a host's files declare, as the request that the matching command would send.
package struct Declaration: Sendable {
  /// The names of the cases and of their fields are persisted.
  package enum Content: Codable, Equatable, Sendable {
    case network(NetworkRequest)
    case expose(DeclaredHostAddress)
    case service(DeclaredService)
    /// An export, or an import of one port at the host's own addresses.
    case forward(PortForwardRequest)
    case `import`(ImportRequest)
    case name(String, IPv4Address)
    case policy(NetworkPolicy)
  }

  package let content: Content
  package let subject: DeclarationSubject
  /// The file and line, for messages.
  package let place: String
  /// The line as numbered through all files.
  let line: Int
  let hosts: [HostPattern]

  /// Whether `hosts` matches the nickname, or its part before the first dot.
  package func applies(toHost nickname: String) -> Bool {
    let name = MatchedName(nickname)
    return matches(name.whole) || matches(name.short)
  }

  func matches(_ name: String) -> Bool { hosts.contains { $0.matches(name) } }
}

/// Identifies a declaration on one host, or what a command has made in its place.
package struct DeclarationSubject: Hashable, Comparable, Sendable, CustomStringConvertible {
  /// The name of the section, or `policy`.
  package let kind: String
  package let name: String

  package init(_ kind: String, _ name: String) { (self.kind, self.name) = (kind, name) }

  package init(_ content: Declaration.Content) {
    switch content {
    case .network(let request): self.init("network", request.name)
    case .expose(let exposed): self.init("expose", "\(exposed.address)")
    case .service(let service): self.init("service", service.name)
    case .forward(let request): self.init(request.direction.rawValue, request.name)
    case .import(let request): self.init("import", request.name)
    case .name(let name, let address): self.init("name", "\(name) at \(address)")
    case .policy(let policy): self.init("policy", policy.fullName)
    }
  }

  package var description: String { "\(kind) \(name)" }

  package static func < (left: Self, right: Self) -> Bool {
    (left.kind, left.name) < (right.kind, right.name)
  }
}

/// Where a service or the host gets its address.
package enum DeclaredAddress: Codable, Equatable, Sendable, CustomStringConvertible {
  case given(AddressArgument)
  /// Any address of a named network.
  case network(String)

  var fixed: IPv4Prefix? { if case .given(let argument) = self { argument.certain } else { nil } }

  package var description: String {
    switch self {
    case .given(let argument): "\(argument)"
    case .network(let name): name
    }
  }
}

package struct DeclaredHostAddress: Codable, Equatable, Sendable {
  package let address: DeclaredAddress
  /// In lower case, and without the domain where one label remains.
  package let names: [String]
  package let masquerades: Bool
}

package struct DeclaredService: Codable, Equatable, Sendable {
  /// The service without its address.
  package let definition: BalancedService
  package let address: DeclaredAddress

  package init(definition: BalancedService, address: DeclaredAddress) {
    (self.definition, self.address) = (definition, address)
  }

  package var name: String { definition.name }

  package func service(at prefix: IPv4Prefix) -> BalancedService {
    var service: BalancedService = definition
    service.address = .address(prefix)
    return service
  }
}

package struct DeclarationChange: Equatable, Sendable {
  /// `added`, `changed` or `removed`.
  package let action: String
  package let kind: String
  package let name: String
}

extension Configuration {
  /// Returns the declarations whose `hosts` match the nickname, which defaults to `hostName`.
  ///
  /// Where a section for the short name conflicts with one for the whole name, the latter applies.
  package func declarations(on hostName: String) -> [Declaration] {
    let nickname: String = self.mesh.nickname.isEmpty ? hostName : self.mesh.nickname
    let name = MatchedName(changedHostName ?? nickname)
    let byWholeName: [Declaration] = declarations.filter { $0.matches(name.whole) }
    guard name.short != name.whole else { return byWholeName }
    let byShortName: [Declaration] = DeclarationConflicts.compatible(
      declarations.filter { $0.matches(name.short) && !$0.matches(name.whole) }, with: byWholeName)
    return (byWholeName + byShortName).sorted { $0.line < $1.line }
  }

  /// Whether the host name decides what this host's files declare.
  package var dependsOnHostName: Bool { self.mesh.nickname.isEmpty && limitsHosts }

  /// Whether any section has `hosts`.
  package var limitsHosts: Bool { declarations.contains { $0.hosts != [.all] } }

  /// Returns a sentence for each section whose `hosts` matches none of the nicknames.
  package func sections(matchingNoneOf nicknames: [String]) -> [String] {
    let names: Set<String> = Set(nicknames.map(MatchedName.init).flatMap { [$0.whole, $0.short] })
    let patterns: Set<HostPattern> = Set(declarations.flatMap(\.hosts)).filter {
      $0.hasStar ? names.contains(where: $0.matches) : names.contains(String($0.start))
    }
    return declarations.filter { patterns.isDisjoint(with: $0.hosts) }.map {
      let hosts: [String] = $0.hosts.map { SafeQuoting.text($0.description) }
      return "\($0.place): the \($0.subject) applies on no host, because none is called "
        + "\(hosts.abridged ?? ""); see `weft hosts`"
    }
  }

  /// Returns what `file` changes for a host, sorted by kind and name.
  package func declarationChanges(to file: Configuration, hostName: String) -> [DeclarationChange] {
    func contents(_ config: Configuration) -> [DeclarationSubject: Declaration.Content] {
      Dictionary(config.declarations(on: hostName).map { ($0.subject, $0.content) }) { $1 }
    }
    let (old, new) = (contents(self), contents(file))
    return Set(old.keys).union(new.keys).filter { old[$0] != new[$0] }.sorted().map {
      DeclarationChange(
        action: old[$0] == nil ? "added" : new[$0] == nil ? "removed" : "changed", kind: $0.kind,
        name: $0.name)
    }
  }

  /// Returns the kinds of declarations that differ on any host. Places and order do not count.
  func changedDeclarationKinds(in file: Configuration) -> [String] {
    func contents(
      _ all: [Declaration]
    ) -> [DeclarationSubject: [[HostPattern]: Declaration.Content]] {
      all.reduce(into: [:]) { $0[$1.subject, default: [:]][$1.hosts] = $1.content }
    }
    let (old, new) = (contents(declarations), contents(file.declarations))
    return Set(Set(old.keys).union(new.keys).filter { old[$0] != new[$0] }.map(\.kind)).sorted()
  }
}
