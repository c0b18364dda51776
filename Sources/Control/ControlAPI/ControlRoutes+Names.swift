// SPDX-License-Identifier: Apache-2.0

import ControlPlane
import HTTPTypes
import HummingbirdCore
import Inet
import Reports

/// Names: paths of our own, and those that Weave has.
extension ControlRoutes {
  var ownNameRoutes: [Route] {
    [
      Route(.post, "/names") { request in
        let order = try await Self.body(of: request, as: NameRequest.self)
        try Self.check(order.check)
        return try await Self.answer(service.addNames(order))
      },
      Route(.delete, "/names") { request in
        let order = try await Self.body(of: request, as: NameRequest.self)
        try Self.check(order.check)
        return try await Self.answer(NameRemovalReport(removed: service.removeNames(order)))
      },
      Route(.get, "/names/{name}") { _, parts in
        try await Self.answer(service.lookUp(parts[0]))
      },
      Route(.post, "/balancing") { request in
        let order = try await Self.body(of: request, as: BalanceRequest.self)
        try Self.check(order.check)
        try await service.balance(order)
        return try Self.answer(order)
      },
    ]
  }

  var nameRoutes: [Route] {
    let (one, container) = ("/name/{container}/{ip}", "/name/{container}")
    return [
      Route(.get, "/status/dns") { request in
        let report = try await names()
        return Self.wantsJSON(request)
          ? try Self.answer(report) : Self.text(WeaveText.names(report))
      },
      Route(.get, "/name") { _ in
        let report = try await names(withRemoved: true)
        return try Self.answer((report.entries ?? []).map(WeaveName.init))
      },
      Route(.put, one) { request, parts in try await add(parts, request) },
      Route(.delete, one) { request, parts in
        try await remove(of: parts[0], parts[1] == "*" ? nil : Self.address(parts[1]), request)
      },
      Route(.delete, container) { request, parts in
        try await remove(of: parts[0], nil, request)
      },
      Route(.delete, "/name") { request in try await remove(of: nil, nil, request) },
      Route(.get, "/domain") { _ in Self.text(try await overview().domain) },
      Route(.get, "/dns-address") { _ in Self.text(try await overview().weavesAddress) },
      Route(.get, "/dns-address-port") { _ in
        let report = try await overview()
        return Self.text("\(report.weavesAddress):\(report.port)")
      },
    ]
  }

  private func names(withRemoved: Bool = false) async throws(ServiceError) -> NamesReport {
    guard let report = await service.names(withRemoved: withRemoved) else {
      throw ServiceError(.notFound, ControlPlaneError.noNames.description)
    }
    return report
  }

  /// Without the names, of which there may be very many.
  private func overview() async throws(ServiceError) -> NamesReport {
    if let report = await service.namesOverview() { report } else { try await names() }
  }

  private static func address(_ text: String) throws(ServiceError) -> IPv4Address {
    guard let address = IPv4Address(text) else {
      throw ServiceError(.invalidRequest, "invalid IP address: \(text)")
    }
    return address
  }

  /// With Weave, a name outside of the domain is no error: nobody is told of it.
  private func add(_ parts: [String], _ request: Request) async throws -> Response {
    let form = try await Self.form(of: request, knowing: ["fqdn", "check-alive"])
    let report = try await overview()
    let address = try Self.address(parts[1])
    let hostname = form.values(of: "fqdn").last ?? ""
    let full = hostname.hasSuffix(".") ? hostname : "\(hostname)."
    guard full.lowercased().hasSuffix(".\(report.domain.lowercased())") else {
      return Response(status: .noContent)
    }
    let order = NameRequest(
      hostname: full, container: Self.holder(parts[0]), addresses: [address])
    try Self.check(order.check)
    _ = try await service.addNames(order)
    return Response(status: .noContent)
  }

  private func remove(
    of container: String?, _ address: IPv4Address?, _ request: Request
  ) async throws -> Response {
    let form = try await Self.form(of: request, knowing: ["fqdn"])
    let report = try await overview()
    var hostname = form.values(of: "fqdn").last.flatMap { ["", "*"].contains($0) ? nil : $0 }
    if let name = hostname, !name.hasSuffix(".") { hostname = "\(name)." }
    if let name = hostname, !name.lowercased().hasSuffix(".\(report.domain.lowercased())") {
      return Response(status: .noContent)
    }
    _ = try await service.removeNames(
      NameRequest(
        hostname: hostname, container: container == "*" ? nil : container.map(Self.holder),
        addresses: address.map { [$0] } ?? []))
    return Response(status: .noContent)
  }
}
