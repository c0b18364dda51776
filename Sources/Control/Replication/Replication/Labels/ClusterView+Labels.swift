// SPDX-License-Identifier: Apache-2.0

internal import APICore
package import Inet
package import Policy
internal import PolicyRules
internal import ServiceAPI

extension ClusterView {
  /// Whether labels restrict a local container.
  package var hasLocalLabelPolicies: Bool {
    own.labels != nil && own.members.contains { $0.declaration?.hasPolicy == true }
  }

  /// One report for the containers of a network that have the same name and policy labels.
  package var labelPolicyReports: [PolicyReport] {
    guard own.labels != nil else { return [] }
    var counts: [NetworkPolicy: Int] = [:]
    for member in hostEntries.flatMap(\.hostRecord.members) {
      guard let declaration = member.declaration, declaration.hasPolicy else { continue }
      for subnet in member.subnets {
        counts[NetworkPolicy(describing: declaration, in: subnet), default: 0] += 1
      }
    }
    return counts.sorted { ($0.key.name, $0.value) < ($1.key.name, $1.value) }
      .map { PolicyReport($0, source: .labels, subjects: $1) }
  }

  var labelProblems: [Problem] {
    let problems: [Problem] = own.members.compactMap { member in
      guard let declaration = member.declaration, let error = declaration.error else { return nil }
      let name: String = declaration.names.last ?? member.addresses.first?.description ?? ""
      return declaration == .unknown
        ? Problem(
          .labelsPending, "the container \(name) is closed until Docker's API reports its labels")
        : Problem(
          .labelsInvalid,
          "the container \(name) is closed until it is created with valid labels; \(error)")
    }
    return Array(Set(problems).sorted().prefix(8))
  }

  /// Returns a policy with an ingress rule that matches a container only by its image's labels.
  package func policy(admitting member: ContainerRecord, onlyBy imageKeys: Set<String>) -> String? {
    guard let whole: Workload = workload(of: member) else { return nil }
    let imageNames: [String] = member.declaration?.imageNames?.map(short) ?? []
    var own: Workload = whole
    own.labels = own.labels.filter { !imageKeys.contains($0.key) }
    own.names.removeAll { imageNames.contains(short($0)) }
    return (policies + files.hosts.keys.flatMap(\.policies)).first { policy in
      policy.namespace == whole.namespace
        && policy.rules(.ingress).contains { rule in
          let selectors: [LabelSelector] = rule.from?.compactMap(\.podSelector) ?? []
          return selectors.contains { $0.chooses(whole) } && !selectors.contains { $0.chooses(own) }
        }
    }?.fullName
  }

  package func extraHosts(of client: IPv4Address) -> ExtraHosts? {
    containerEntries[client]?.member.declaration?.extraHosts
  }

  /// Returns the service that a name means to clients. A service of labels must be in a network of
  /// the clients, or be the only one with that name if the clients are not containers.
  package func serviceName(_ text: String, for clients: [IPv4Address]) -> String? {
    guard importAddresses(called: text, for: clients).isEmpty else { return nil }
    let name: String = short(text)
    let subnets: [IPv4Prefix] = clients.flatMap { containerEntries[$0]?.member.subnets ?? [] }
    let found: [String] = labelServices.filter {
      $1.name == name && (subnets.isEmpty || subnets.contains($1.subnet))
    }.keys.sorted()
    if !subnets.isEmpty, let first = found.first { return first }
    return services[name]?.name ?? (found.count == 1 ? found.first : nil)
  }
}

extension ClusterView.HostEntry {
  /// Whether `@name` in `weft.publish` means this host.
  package func isNamed(_ name: String) -> Bool {
    hostRecord.labels?.nickname == name || "\(peer)" == name
  }
}
