// SPDX-License-Identifier: Apache-2.0

import APICore

/// Finds the ports that a runtime publishes (`-p`) although `weft.allow` closes them.
package struct ClosedPortCheck {
  private let labels: NetworkLabels?
  /// The entries that would open the closed ports, by port.
  private var missing: [UInt16: Set<String>] = [:]

  package init(_ labels: NetworkLabels?) { self.labels = labels }

  /// `port` is the container's, like `80` or `53/udp`.
  package mutating func add(port: String, publishedAt hostAddress: String?) {
    let (digits, given) = PolicyPortProtocol.split(port[...])
    let transport: PolicyPortProtocol = given ?? .tcp
    // Only the host reaches a loopback address, and labels always admit the host.
    guard hostAddress?.hasPrefix("127.") != true, hostAddress != "::1",
      let number = UInt16(digits), !admitsOutsiders(to: number, transport)
    else { return }
    missing[number, default: []].insert(transport == .tcp ? "*:\(number)" : "*:\(port)")
  }

  /// Nil if no port is closed.
  package var warning: String? {
    let entries: [String] = missing.sorted { $0.key < $1.key }.flatMap { $0.value.sorted() }
    guard !entries.isEmpty else { return nil }
    let more: String = entries.count > 8 ? " and \(entries.count - 8) more" : ""
    return """
      the label weft.allow closes published ports, so their clients time out; add \
      '\(entries.prefix(8).joined(separator: ", "))'\(more) to the label, or do not publish them
      """
  }

  private func admitsOutsiders(to port: UInt16, _ transport: PolicyPortProtocol) -> Bool {
    guard let labels, let rules: [LabelRule] = labels.rules[.ingress] else { return true }
    for published in labels.published where published.transport == transport {
      guard let service: NetworkLabels.Port = labels.port(behind: published) else { continue }
      if (service.isRange ? published : service).targets.contains(port) { return true }
    }
    // An entry for a service's port includes the replica's port.
    let servicePorts: [UInt16] = labels.ports
      .filter { $0.transport == transport && $0.target == port }.map(\.port)
    return rules.contains { rule in
      if case .name = rule.peer { return false }
      guard rule.transport == nil || rule.transport == transport else { return false }
      return rule.ports.contains(port) || servicePorts.contains { rule.ports.contains($0) }
    }
  }
}
