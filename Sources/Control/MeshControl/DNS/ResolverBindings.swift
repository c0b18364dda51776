// SPDX-License-Identifier: Apache-2.0

internal import ControlEvents
internal import ControlTypes
internal import HostNetwork
internal import Inet
internal import Logging
internal import NameServer
internal import Reports

/// The two places at which the resolver's address is served: on the overlay, and on the host for
/// containers on Docker's bridges.
///
/// The second is there only while it is needed, as it keeps other programs from listening at port
/// 53 of all addresses.
struct ResolverBindings {
  private static let address: IPv4Address = DNSStatusReport.resolverAddress

  private let dependencies: Dependencies
  private var interface: ResolverInterface?
  /// The containers that it answers.
  private var clients: Set<IPv4Address> = []
  /// Why containers cannot ask on the overlay.
  private var failure: String?
  /// Whether containers on Docker's bridges are served.
  private(set) var isOnHost: Bool = false

  init(_ dependencies: Dependencies) { self.dependencies = dependencies }

  /// Has a server answer on the overlay, at the interface of a predecessor if there is one.
  mutating func begin(_ server: NameServer, after inherited: DNSSockets?) {
    let (addresses, sockets) = (DNSStatusReport.resolverAddresses, inherited?.ofResolver ?? [])
    do throws(HostNetworkError) {
      let found: ResolverInterface? =
        if let inherited, let namespace = inherited.namespace {
          try ResolverInterface(addresses: addresses, in: namespace, clients: inherited.clients)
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

  /// Leaves the interface to a successor; the sockets are the server's to add.
  mutating func yield() -> DNSSockets {
    var sockets = DNSSockets()
    (sockets.namespace, sockets.clients) = interface.take()?.yield() ?? (nil, [])
    return sockets
  }

  mutating func end() {
    interface?.remove()
    interface = nil
  }

  /// Answers these containers on the overlay, and no others.
  mutating func serve(_ clients: Set<IPv4Address>) {
    self.clients = clients
    track()
  }

  /// Answers on the host from now on, or no longer.
  mutating func setOnHost(_ isOn: Bool) {
    isOnHost = isOn
    if let link = parent { route(on: link) }
  }

  /// Does what is missing, as after `weft0` was made anew or lost its last address.
  mutating func track() {
    guard let interface, let link = parent else { return }
    if isOnHost { route(on: link) }
    do throws(HostNetworkError) {
      try interface.serve(clients, on: link)
      failure = nil
    } catch {
      record("\(error); the kernel needs macvlan, and weft0 must not be in a bridge")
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

  /// Where containers can ask; nil if they cannot.
  var servedAddress: IPv4Address? { interface != nil && failure == nil ? Self.address : nil }

  /// What is wrong, and what to do.
  var problems: [String] { [failure].compactMap(\.self) }
}
