// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Inet
internal import Policy
internal import ServiceAPI

/// Finds the names in local containers' policy labels that have never matched a container.
///
/// A name that has matched is spelt correctly, and may belong to a job that runs only at times.
struct UnmatchedLabelNames {
  /// Leaves time for the other containers of a project to start.
  private static let graceSeconds: Int = 10

  private struct Reference: Hashable {
    let container: String
    let key: NetworkLabels.Key
    /// The container name that the policy label refers to.
    let name: String
    let subnets: [IPv4Prefix]
  }

  private var matched: Set<Reference> = []
  private var secondsUnmatched: [Reference: Int] = [:]
  /// The networks for which each name is imported.
  private var importNetworks: [String: [String]] = [:]
  private var hasViewChanged: Bool = true

  mutating func viewChanged() { hasViewChanged = true }

  /// Call each second.
  mutating func tick(_ view: ClusterView) {
    secondsUnmatched = secondsUnmatched.mapValues { $0 + 1 }
    guard hasViewChanged else { return }
    hasViewChanged = false
    var all: Set<Reference> = []
    if view.hasLocalLabelPolicies {
      let networks = ContainerSubnets(view)
      all = Set(view.own.members.flatMap { Self.references(of: $0, in: view, networks) })
    }
    importNetworks = Dictionary(
      view.imports.records.map { ($0.request.name, $0.request.networks) }, uniquingKeysWith: +)
    matched.formIntersection(all)
    if matched.count < all.count {
      let index: [ScopedName: [IPv4Address]] = view.addressesByScopedName()
      for one in all
      where one.subnets.contains(where: {
        one.name.hasPrefix("@")
          ? view.addresses(ofHost: String(one.name.dropFirst()), in: $0) != nil
          : index.addresses(of: ScopedName(text: one.name, subnet: $0)) != nil
      }) {
        matched.insert(one)
      }
    }
    secondsUnmatched = Dictionary(
      uniqueKeysWithValues: all.subtracting(matched).map { ($0, secondsUnmatched[$0] ?? 0) })
  }

  var problems: [Problem] {
    let problems: [String] = secondsUnmatched.filter { $1 >= Self.graceSeconds }.keys.map {
      guard !$0.name.hasPrefix("@") else {
        return "the label \($0.key.rawValue) of \($0.container) names '\($0.name)', which is no "
          + "host; see `weft hosts`"
      }
      let subnets: String = $0.subnets.map(\.description).joined(separator: " or ")
      let remedy: String =
        importNetworks[$0.name]?.abridged.map { "the import of that name is for \($0)" }
        ?? "start that container in the same network, or correct the label"
      return "the label \($0.key.rawValue) of \($0.container) names '\($0.name)', which is no "
        + "container in \(subnets); \(remedy)"
    }
    return problems.sorted().prefix(8).coded(.labelNameUnmatched)
  }

  private static func references(
    of member: ContainerRecord, in view: ClusterView, _ networks: ContainerSubnets
  ) -> [Reference] {
    guard let declaration = member.declaration, declaration.hasPolicy else { return [] }
    var found: [Reference] = []
    for (direction, entries) in declaration.parsed?.rules ?? [:] {
      for entry in entries {
        let extraHosts: ExtraHosts? = direction == .egress ? declaration.extraHosts : nil
        if extraHosts?.addresses(matching: entry.peer).isEmpty == false { continue }
        let name: String
        switch entry.peer {
        case .name(let text): name = text
        case .host(let text): name = "@\(text)"
        case .domain(let pattern) where view.short("\(pattern)") != "\(pattern)":
          name = "\(pattern)"
        case .any, .domain, .ipv4, .ipv6: continue
        }
        found.append(
          Reference(
            container: declaration.title, key: .init(direction), name: view.short(name),
            subnets: networks.subnets(of: member)))
      }
    }
    return found
  }
}
