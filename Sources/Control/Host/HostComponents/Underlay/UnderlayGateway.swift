// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import Config
internal import HostNetwork
internal import Inet
internal import Logging

/// Keeps the routes of `underlay.gateway` on the tap of a memif or DPDK underlay.
struct UnderlayGateway {
  private let dependencies: Dependencies
  private var routes: [GatewayRoute] = []
  /// Why the routes could not be set at the last attempt.
  private(set) var failure: String?

  init(_ underlay: Configuration.Underlay, _ dependencies: Dependencies) {
    self.dependencies = dependencies
    adopt(underlay)
  }

  var address: UnderlayAddress? { routes.first?.gateway }

  mutating func adopt(_ underlay: Configuration.Underlay) {
    guard let gateway: UnderlayAddress = underlay.gateway else { return routes = [] }
    let all = UnderlayPrefix(gateway.unspecified, clamping: 0)
    routes = (underlay.routes.isEmpty ? [all] : underlay.routes).map {
      GatewayRoute(to: $0, via: gateway)
    }
  }

  /// Adds the missing routes, and removes those of an earlier configuration.
  mutating func sync(on tap: Link) {
    let before: String? = failure.take()
    do { try dependencies.host.setGatewayRoutes(routes, through: tap.index) } catch {
      failure = "the routes of underlay.gateway cannot be set on \(tap.name): \(error)"
      guard failure != before else { return }
      dependencies.logger.error("underlay routes", metadata: ["problem": "\(error)"])
    }
  }

  /// Reports a failure, or else the first route that has no effect.
  func problem(on tap: Link) -> Problem? {
    if let failure { return Problem(.underlayRoute, failure) }
    for route in routes {
      guard let other = try? dependencies.host.interface(overriding: route, through: tap.index)
      else { continue }
      return Problem(
        .underlayRoute,
        route.destination.length == 0
          ? "underlay.gateway is not used, because the host's default route leaves by "
            + "\(other.name); list the other hosts' subnets in underlay.routes"
          : "underlay.gateway is not used for \(route.destination), because the host's own route "
            + "leaves by \(other.name); remove that route, or list smaller subnets in "
            + "underlay.routes")
    }
    return nil
  }
}
