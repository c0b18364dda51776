// SPDX-License-Identifier: Apache-2.0

import APICore
package import Inet

/// An entry of `weft.allow` or `weft.egress`: `PEER[:PORT[-PORT]][/PROTOCOL]`.
package struct LabelRule: Equatable, Sendable {
  package enum Peer: Equatable, Sendable {
    case any
    /// The containers with this name in the same network.
    case name(String)
    /// An external DNS name or pattern. Also matches containers of that name, which may have dots.
    case domain(DomainPattern)
    /// `@NAME`: the containers of that host in the same network.
    case host(String)
    case ipv4(IPv4Prefix)
    case ipv6(IPv6Prefix)
  }

  package let text: String
  package let peer: Peer
  /// Nil for all protocols and ports.
  package private(set) var transport: PolicyPortProtocol?
  package private(set) var ports: ClosedRange<UInt16> = 1...UInt16.max

  /// Parses a lowercase entry.
  init?(_ text: String, _ direction: NetworkPolicy.Direction) {
    let (rest, given) = PolicyPortProtocol.split(text[...])
    let end: String.Index =
      rest[(rest.firstIndex(of: "]") ?? rest.startIndex)...].firstIndex(of: ":") ?? rest.endIndex
    guard let peer = Self.peer(String(rest[..<end]), direction) else { return nil }
    (self.text, self.peer, transport) = (text, peer, given)
    guard end != rest.endIndex else { return }
    let numbers: [Substring] = rest[end...].dropFirst()
      .split(separator: "-", maxSplits: 1, omittingEmptySubsequences: false)
    guard let first = UInt16(numbers[0]), let last = UInt16(numbers[numbers.count - 1]),
      first > 0, first <= last
    else { return nil }
    (transport, ports) = (given ?? .tcp, first...last)
  }

  private static func peer(_ text: String, _ direction: NetworkPolicy.Direction) -> Peer? {
    if text == "*" { return .any }
    if text.hasPrefix("@") {
      let name = String(text.dropFirst())
      return NetworkLabels.isName(name) ? .host(name) : nil
    }
    if let prefix = IPv4Prefix(text) ?? IPv4Prefix("\(text)/32") { return .ipv4(prefix) }
    if text.hasPrefix("["), text.hasSuffix("]") {
      let inner = String(text.dropFirst().dropLast())
      return (IPv6Prefix(inner) ?? IPv6Prefix("\(inner)/128")).map(Peer.ipv6)
    }
    if direction == .egress, let pattern = DomainPattern(text) { return .domain(pattern) }
    return NetworkLabels.isName(text) && text != "none" ? .name(text) : nil
  }

  fileprivate func rule(_ direction: NetworkPolicy.Direction) -> NetworkPolicy.Rule {
    let peers: [NetworkPolicy.Peer]? =
      switch peer {
      case .any: nil
      case .name(let name): [.init(podSelector: LabelSelector(matchNames: [name]))]
      case .host(let name): [.init(podSelector: LabelSelector(matchNames: ["@\(name)"]))]
      case .domain(let pattern): [.init(domainNames: [pattern.description])]
      case .ipv4(let prefix): [.init(ipBlock: .init(cidr: "\(prefix)"))]
      case .ipv6(let prefix): [.init(ipBlock: .init(cidr: "\(prefix)"))]
      }
    let port: NetworkPolicy.Port? = transport.map {
      .init(
        protocol: $0.rawValue, port: .integer(Int128(ports.lowerBound)),
        endPort: ports.count > 1 ? Int(ports.upperBound) : nil)
    }
    return NetworkPolicy.Rule(
      from: direction == .ingress ? peers : nil, to: direction == .egress ? peers : nil,
      ports: port.map { [$0] })
  }
}

extension NetworkPolicy {
  /// Describes a container's policy labels for `weft policy ls`.
  package init(describing declaration: ContainerDeclaration, in subnet: IPv4Prefix) {
    let rules: [Direction: [LabelRule]] =
      declaration.parsed?.rules ?? [.ingress: [], .egress: []]
    metadata = Metadata(name: "\(declaration.title)@\(subnet)", namespace: "labels")
    spec = Spec(
      podSelector: LabelSelector(matchNames: [declaration.title]),
      policyTypes: Direction.allCases.filter { rules[$0] != nil }.map(\.rawValue),
      ingress: rules[.ingress]?.map { $0.rule(.ingress) },
      egress: rules[.egress]?.map { $0.rule(.egress) })
  }
}
