// SPDX-License-Identifier: Apache-2.0

internal import APICore
package import Inet
internal import Nftables

// Linux accepts a packet for any of its addresses on any interface. A private port therefore
// matches both the address and the interface that has it.
extension ServiceFrontend {
  /// Returns a frontend for each address in `scope`, or only this one if it has no scope.
  package func bound(
    to interfaces: [String: [UnderlayAddress]], prefix: ContainerIPv6Prefix?
  ) -> [ServiceFrontend] {
    guard let scope else { return [self] }
    let bindings: [Binding] = interfaces.sorted { $0.key < $1.key }.flatMap { name, addresses in
      addresses.filter { scope == .interface(name) || scope == .address($0) }
        .map { Binding(interface: name, address: $0) }
    }
    return bindings.filter { prefix != nil || !$0.address.isIPv6 }.map { binding in
      let own: IPv6Address = binding.address.mapped
      let short: IPv4Address =
        binding.address.ipv4 ?? (own == .loopback ? .localhost : prefix?.embedded(in: own))
        ?? StaleNATFlowMatcher.placeholder(for: own)
      var frontend: ServiceFrontend = self
      frontend.key = Key(short, port: key.port, count: key.ports.count, key.transport)
      (frontend.binding, frontend.ipv6) = (binding, binding.address.isIPv6 ? [short: own] : nil)
      return frontend
    }
  }
}

extension [ServiceFrontend] {
  /// Binds the private ports. If several have the same address and port, the first wins.
  package func bound(
    to interfaces: [String: [UnderlayAddress]], prefix: ContainerIPv6Prefix?
  ) -> Self {
    guard contains(where: { $0.scope != nil }) else { return self }
    var (ipv4, ipv6): (Set<ServiceFrontend.Key>, Set<ServiceFrontend.Key>) = ([], [])
    let shared: Self = filter { $0.scope == nil }
    for one in shared {
      if one.ipv6 == nil { ipv4.insert(one.key) }
      if one.ipv6 != nil || !one.isOfKubernetes { ipv6.insert(one.key) }
    }
    return shared
      + filter { $0.scope != nil }.flatMap { $0.bound(to: interfaces, prefix: prefix) }.filter {
        ($0.ipv6 == nil ? ipv4.insert($0.key) : ipv6.insert($0.key)).inserted
      }
  }

  /// Drops the packets for private ports that come from other interfaces but match a translated
  /// connection, such as one from the time when the port was public.
  var privatePortGuards: [NFTRule] {
    compactMap { frontend in
      guard let binding = frontend.binding, let address = frontend.key.address else { return nil }
      return NFTRule(
        .match(.destination, .address(address)),
        .match(.inputInterface, not: .name(binding.interface)),
        .match(.transport, frontend.key.transport.value),
        .match(.destinationPort, .ports(frontend.key.ports.numbers)), .wasDNATed, .drop)
    }
  }
}
