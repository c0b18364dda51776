// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import DNS
internal import Forwarding
internal import ForwardingComponents
internal import HostComponents
internal import HostNetwork
internal import Inet
internal import Logging
internal import NameServer
internal import PolicyComponents

/// Passes the DNS server's responses to `DomainEgressController`.
struct ControlPlaneEgressDelegate: DNSEgressDelegate {
  weak var control: ControlPlane?
  let allowed: AllowedAddressIndex
  let logger: Logger

  func allow(
    _ resolved: ResolvedName, for client: IPv4Address,
    completion: @escaping @Sendable (Bool) -> Void
  ) {
    guard let control else { return }
    switch allowed.use(resolved, for: client) {
    case .allowed: completion(true)
    case .needsRenewal:
      completion(true)
      control.enqueue { $0.allow(resolved, for: client) { _ in } }
    case .unknown:
      var isAllowed: Bool = false
      control.executor.runIfIdle {
        isAllowed = control.assumeIsolated { $0.allowInPlace(resolved, for: client) }
      }
      if isAllowed { return completion(true) }
      control.enqueue { $0.allow(resolved, for: client, completion: completion) }
    }
  }

  func denied(_ name: DomainName, for client: IPv4Address) {
    control?.enqueue { [logger] in
      $0.dispatcher.cluster.egress.record(query: name, from: client, isRefused: true)
      logger.info("DNS query refused", metadata: ["client": "\(client)", "name": "\(name)"])
    }
  }

  func forwarded(_ name: DomainName, for client: IPv4Address) {
    control?.enqueue {
      $0.dispatcher.cluster.egress.record(query: name, from: client, isRefused: false)
    }
  }
}

extension ControlPlane {
  /// Runs on the DNS server's thread. Returns false if a filter has to be rebuilt, which would
  /// delay other clients.
  fileprivate func allowInPlace(_ resolved: ResolvedName, for client: IPv4Address) -> Bool {
    let egress: DomainEgressController = dispatcher.cluster.egress
    guard !isStopping, dispatcher.allowInPlace(resolved, for: client) else { return false }
    egress.confirm(resolved, for: client)
    // Any change also stores the resolved names.
    if egress.isSaveDue { enqueue { $0.changeUnlessStopping { _, _ in } } }
    return true
  }

  fileprivate func allow(
    _ resolved: ResolvedName, for client: IPv4Address, completion: (Bool) -> Void
  ) {
    let egress: DomainEgressController = dispatcher.cluster.egress
    guard !isStopping else { return completion(egress.isKnown(resolved, to: client)) }
    changeUnlessStopping { $0.cluster.egress.allow(resolved, for: client, $0, &$1) }
    egress.confirm(resolved, for: client)
    completion(true)
  }
}

extension Dispatcher: ContainerNetworkFacts {
  var secondaryAddresses: [UnderlayAddress] { secondaryInterfaces.secondaryAddresses }

  func namespace(of port: PortIndex) -> Int32? { containers.all[port]?.interface.peer?.namespace }

  func servers(of port: PortIndex) -> [UnderlayAddress: Bool] {
    tables.servers(of: port).merging(secondaryInterfaces.servers(of: port)) { $0 || $1 }
  }
}
