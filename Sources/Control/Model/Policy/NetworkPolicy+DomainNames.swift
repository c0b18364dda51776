// SPDX-License-Identifier: Apache-2.0

extension NetworkPolicy.Rule {
  /// The valid `domainNames` of all destinations, as normalised by `DomainPattern`.
  package var domainNames: [String] {
    (to ?? []).flatMap { $0.domainNames ?? [] }.compactMap { DomainPattern($0)?.description }
  }
}

extension [NetworkPolicy] {
  /// Whether a workload that these policies select may resolve only the external names that they
  /// list. That is so if they allow egress by name, or allow no egress.
  package var restrictsExternalNames: Bool {
    let isolating: [NetworkPolicy] = filter { $0.isolates(.egress) }
    let rules: [NetworkPolicy.Rule] = isolating.flatMap { $0.rules(.egress) }
    guard !rules.isEmpty else { return !isolating.isEmpty }
    return rules.contains { $0.to?.contains { $0.domainNames != nil } == true }
      && !rules.contains { $0.to?.isEmpty != false && $0.ports?.isEmpty != false }
  }
}
