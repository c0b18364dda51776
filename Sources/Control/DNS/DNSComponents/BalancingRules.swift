// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import DNS
internal import DNSAPI
internal import Inet
internal import Store

extension StoredDNSBalancingRule {
  /// Returns the rules that a request sets for a fully qualified name, at a Unix time.
  static func rules(of request: DNSBalanceRequest, for hostname: String, since: Int64) -> [Self] {
    var rules: [Self] = []
    if let mode = request.balancing, let policy = BalancingPolicy(rawValue: mode.rawValue) {
      rules.append(Self(hostname: hostname, address: nil, value: policy.number, since: since))
    }
    for (address, weight) in request.weights.sorted(by: { $0.key < $1.key }) {
      rules.append(Self(hostname: hostname, address: address, value: weight, since: since))
    }
    return rules
  }

  func apply(to registry: inout NameRegistry) throws(NameRegistryError) {
    if let address {
      try registry.setWeight(value, of: hostname, at: address, wallClock: since)
    } else {
      try registry.setBalancing(
        BalancingPolicy(number: UInt64(value)), of: hostname, wallClock: since)
    }
  }
}
