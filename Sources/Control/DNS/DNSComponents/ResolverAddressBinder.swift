// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Components
internal import DNSAPI
internal import HostNetwork
internal import Inet
internal import Logging
internal import NameServer

/// Serves the resolver address on the overlay and, for containers on Docker's bridges, on the host.
///
/// The host binding exists only while needed, because it prevents wildcard binds to port 53.
struct ResolverAddressBinder {
  private static let address: IPv4Address = OverlayDNS.resolverAddress

  private let dependencies: Dependencies
  private var interface: DNSMacvlanInterface?
  /// The addresses of the containers served.
  private var clients: Set<IPv4Address> = []
  /// Why the resolver is unreachable on the overlay, if it is.
  private var failure: String?
  /// Whether containers on Docker's bridges are served.
  private(set) var isOnHost: Bool = false

  init(_ dependencies: Dependencies) { self.dependencies = dependencies }

  /// Makes the server listen on the overlay, reusing the old daemon's interface if there is one.
  mutating func begin(_ server: NameServer, after inherited: DNSSockets?) {
    let (addresses, sockets) = (OverlayDNS.resolverAddresses, inherited?.ofResolver ?? [])
    do throws(HostNetworkError) {
      let found: DNSMacvlanInterface? =
        if let inherited, let namespace = inherited.namespace {
          try DNSMacvlanInterface(addresses: addresses, in: namespace, clients: inherited.clients)
        } else {
          try dependencies.host.makeResolverInterface(at: addresses)
        }
      guard let made = found else { return }
      let outcome: Result<Void, NameServerError> = try made.run {
        Result { () throws(NameServerError) in try server.listenHere(inheriting: sockets) }
      }
      if case .failure(let error) = outcome { return record(error.description) }
      interface = made
    } catch {
      record(error.description)
    }
  }

  /// Hands the interface to a new daemon. The caller adds the server's sockets.
  mutating func yield() -> DNSSockets {
    var sockets = DNSSockets()
    (sockets.namespace, sockets.clients) = interface.take()?.yield() ?? (nil, [])
    return sockets
  }

  mutating func end() {
    interface?.remove()
    interface = nil
  }

  /// Replaces the set of containers served on the overlay.
  mutating func serve(_ clients: Set<IPv4Address>) {
    guard clients != self.clients || needsRetry else { return }
    self.clients = clients
    track()
  }

  /// Enables or disables the host binding.
  mutating func setOnHost(_ isOn: Bool) {
    isOnHost = isOn
    if let link = parent { route(on: link) }
  }

  /// Also true while the previous daemon's interface still has the address.
  private(set) var needsRetry: Bool = false

  /// Restores the interface and routes, for example after `weft0` was recreated or lost its
  /// addresses.
  mutating func track() {
    needsRetry = interface != nil
    guard let interface, let link = parent else { return }
    if isOnHost { route(on: link) }
    do throws(HostNetworkError) {
      needsRetry = try !interface.serve(clients, on: link)
      failure = nil
    } catch .system(let error) where error.errno == EBUSY {
      record("\(error); remove weft0 from its bridge or bond")
    } catch .system(let error) where error.errno == EOPNOTSUPP {
      record("\(error); the kernel needs the module macvlan")
    } catch {
      record("\(error)")
    }
  }

  private var parent: Link? { (try? dependencies.host.link(named: "weft0")) ?? nil }

  private func route(on link: Link) {
    do throws(HostNetworkError) {
      try dependencies.host.setResolverRoute(to: Self.address, on: link, exists: isOnHost)
    } catch {
      dependencies.logger.debug("no route to the resolver", metadata: ["problem": "\(error)"])
    }
  }

  private mutating func record(_ reason: String) {
    let problem: String = "containers cannot reach DNS at \(Self.address): \(reason)"
    if problem != failure {
      dependencies.logger.error("names", metadata: ["problem": "\(problem)"])
    }
    failure = problem
  }

  /// The resolver address, or nil if containers cannot reach it.
  var servedAddress: IPv4Address? { interface != nil && failure == nil ? Self.address : nil }

  var problems: [Problem] { Problem.present([.dnsNotListening: failure]) }
}
