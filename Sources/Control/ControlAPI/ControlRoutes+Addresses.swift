// SPDX-License-Identifier: Apache-2.0

import ControlPlane
import HTTPTypes
import HummingbirdCore
import Inet
import NIOCore
import Reports

/// Weave's paths about addresses. Its programs read the texts, so these are Weave's too.
extension ControlRoutes {
  var addressRoutes: [Route] {
    holderRoutes + [
      Route(.get, "/status/ipam") { request in
        guard let allocation = await service.allocation() else { throw await noAllocation() }
        return Self.wantsJSON(request)
          ? try Self.answer(allocation) : Self.text(WeaveText.shares(allocation))
      },
      Route(.get, "/ipinfo/defaultsubnet") { request in
        let subnet = try await allocation().defaultSubnet
        return Self.wantsJSON(request) ? try Self.answer(subnet) : Self.text("\(subnet)")
      },
      Route(.get, "/ipinfo/tracker") { request in
        // What follows addresses with the routes of a cloud; there is none.
        _ = try await allocation()
        return Self.wantsJSON(request) ? try Self.answer("") : Self.text("")
      },
      Route(.get, "/ring") { _ in
        _ = try await allocation()
        return try await Self.waiting {
          try await service.prime()
          return Response(status: .ok)
        }
      },
      Route(.delete, "/peer") { request in
        _ = try await allocation()
        let query = FormParameters(encoded: request.uri.query ?? "")
        let isForced: Bool = query?.values(of: "force").last == "true"
        return try await Self.waiting {
          let report = LeaveReport(heir: try await service.leave(isForced: isForced))
          return Self.wantsJSON(request)
            ? try Self.answer(report) : Response(status: .noContent)
        }
      },
      Route(.delete, "/peer/{peer}") { request, parts in
        _ = try await allocation()
        return try await Self.waiting { try await takeOver(parts[0], request) }
      },
      Route(.post, "/expose/{ip}/{prefixlen}") { request, parts in
        try await expose(parts, request)
      },
    ]
  }

  private var holderRoutes: [Route] {
    let (one, all) = ("/ip/{id}/{ip}/{prefixlen}", "/ip/{id}")
    return [
      Route(.get, "/ip") { _ in try await owned() },
      Route(.get, all) { request, parts in
        try await held(by: parts[0], in: allocation().defaultSubnet, request)
      },
      Route(.post, all) { request, parts in try await allocate(nil, for: parts[0], request) },
      Route(.delete, all) { _, parts in
        try await release(nil, of: parts[0], or: "Delete: no addresses for \(parts[0])")
      },
      Route(.get, one) { request, parts in
        _ = try await allocation()
        return try await held(by: parts[0], in: Self.subnet(parts[1], parts[2]), request)
      },
      Route(.post, one) { request, parts in
        try await allocate(Self.subnet(parts[1], parts[2]), for: parts[0], request)
      },
      Route(.put, one) { request, parts in
        try await claim(Self.prefix(parts[1], parts[2]), for: parts[0], request)
      },
      Route(.delete, "/ip/{id}/{ip}") { _, parts in
        guard let address = IPv4Address(parts[1]) else {
          throw ServiceError(.invalidRequest, "invalid IP Address: \(parts[1])")
        }
        return try await release(
          address, of: parts[0],
          or: "Unable to free: Free: address \(address) not found for \(parts[0])")
      },
    ]
  }

  // MARK: Holders

  /// The name that Weave's programs have for the host itself.
  private static let weavesHost = AttachmentReport.host

  static func holder(_ id: String) -> String { id == weavesHost ? HolderReport.host : id }

  /// `GET /ip`, which is JSON for everybody.
  private func owned() async throws -> Response {
    struct Owner: Encodable {
      let containerid: String
      let addrs: [IPv4Prefix]
    }
    _ = try await allocation()
    let owners = await service.holders().map { holder in
      Owner(
        containerid: holder.holder == HolderReport.host ? Self.weavesHost : holder.holder,
        addrs: holder.addresses)
    }
    return try Self.answer(["owned": owners])
  }

  private func held(
    by id: String, in subnet: IPv4Prefix, _ request: Request
  ) async throws -> Response {
    let addresses = await service.addresses(of: Self.holder(id))
    return try Self.answer(
      addresses.filter { prefix in
        let address = prefix.address
        return subnet.contains(address) && address != subnet.network && address != subnet.broadcast
      }, to: request)
  }

  private func allocate(
    _ subnet: IPv4Prefix?, for id: String, _ request: Request
  ) async throws -> Response {
    _ = try await Self.form(of: request, knowing: ["check-alive"])
    return try await Self.waiting {
      let address: IPv4Prefix
      do throws(ServiceError) {
        address = try await service.allocate(subnet, for: Self.holder(id))
      } catch {
        // Not asked first, as that is another visit to the control plane for each address.
        _ = try await allocation()
        throw error.asWeaves()
      }
      return try Self.answer([address], to: request)
    }
  }

  private func claim(
    _ address: IPv4Prefix, for id: String, _ request: Request
  ) async throws -> Response {
    _ = try await Self.form(of: request, knowing: ["check-alive", "noErrorOnUnknown"])
    _ = try await allocation()
    guard address.address.isUnicast else {
      throw ServiceError(
        .invalidRequest, "Unable to claim: \(address) is not the address of a host")
    }
    let holder = id == HolderReport.nameless ? "\(address.address)" : Self.holder(id)
    return try await Self.waiting {
      do throws(ServiceError) {
        try await service.claim(address, for: holder)
      } catch {
        throw error.asWeaves("Unable to claim: ")
      }
      return Response(status: .noContent)
    }
  }

  /// Refuses with `nothing` if there is no such address; programs know it by that.
  private func release(
    _ address: IPv4Address?, of id: String, or nothing: String
  ) async throws -> Response {
    _ = try await allocation()
    let released: [IPv4Prefix]
    do throws(ServiceError) {
      released = try await service.release(address, of: Self.holder(id))
    } catch {
      throw error.kind == .notFound ? ServiceError(.invalidRequest, nothing) : error.asWeaves()
    }
    guard !released.isEmpty else { throw ServiceError(.invalidRequest, nothing) }
    return Response(status: .noContent)
  }

  // MARK: Hosts

  /// With Weave, a host that nobody knows had no addresses; whoever asks for JSON is told.
  private func takeOver(_ peer: String, _ request: Request) async throws -> Response {
    if Self.wantsJSON(request) { return try await Self.answer(service.takeOver(peer)) }
    let count: UInt64
    do throws(ServiceError) {
      count = try await service.takeOver(peer).count
    } catch {
      guard error.kind == .notFound else { throw error }
      count = 0
    }
    return Self.text("\(count) IPs taken over from \(peer)\n")
  }

  private func expose(_ parts: [String], _ request: Request) async throws -> Response {
    let address: IPv4Prefix
    do throws(ServiceError) {
      address = try Self.prefix(parts[0], parts[1])
    } catch {
      throw error.asWeaves("unable to parse ip addr: ")
    }
    let form = try await Self.form(of: request, knowing: ["skipNAT"])
    let flag = form.values(of: "skipNAT").last ?? ""
    guard let skips = Self.flags[flag] else {
      throw ServiceError(.invalidRequest, "unable to parse skipNAT option: \(flag)")
    }
    let order = ExposeRequest(addresses: [.address(address)], masquerade: !skips)
    try Self.check(order.check)
    return try await Self.waiting {
      do throws(ServiceError) {
        _ = try await service.expose(order)
      } catch {
        throw ServiceError(error.kind, "unable to expose: \(error.message)")
      }
      return Response(status: .noContent)
    }
  }

  /// What Go reads as a truth value, and nothing at all.
  private static let flags: [String: Bool] = [
    "1": true, "t": true, "T": true, "true": true, "TRUE": true, "True": true,
    "0": false, "f": false, "F": false, "false": false, "FALSE": false, "False": false, "": false,
  ]

  // MARK: Values

  /// How addresses are given out; refused with the reason if they are not.
  private func allocation() async throws(ServiceError) -> AllocationReport {
    guard let allocation = await service.allocation() else { throw await noAllocation() }
    guard allocation.phase != .off else {
      throw ServiceError(
        .notFound,
        allocation.problems.isEmpty
          ? "this host gives out no addresses" : allocation.problems.joined(separator: "; "))
    }
    return allocation
  }

  private func noAllocation() async -> ServiceError {
    ServiceError(
      .notFound,
      await service.meshReport() == nil
        ? ControlPlaneError.noMesh.description
        : "this weftd gives out no addresses; its configuration says so under [ipam]")
  }

  private static func prefix(
    _ address: String, _ length: String
  ) throws(ServiceError) -> IPv4Prefix {
    guard let prefix = IPv4Prefix("\(address)/\(length)") else {
      throw ServiceError(.invalidRequest, "invalid CIDR address: \(address)/\(length)")
    }
    return prefix
  }

  private static func subnet(
    _ address: String, _ length: String
  ) throws(ServiceError) -> IPv4Prefix {
    let subnet = try prefix(address, length)
    guard subnet.length <= 30 else {
      throw ServiceError(
        .invalidRequest, "invalid subnet - smaller than minimum size 4: \(subnet)")
    }
    guard subnet.address == subnet.network else {
      throw ServiceError(
        .invalidRequest,
        "invalid subnet - bits after network prefix are not all zero: \(subnet)")
    }
    return subnet
  }

  /// Addresses with blanks between them, or as JSON.
  private static func answer(_ addresses: [IPv4Prefix], to request: Request) throws -> Response {
    wantsJSON(request)
      ? try answer(addresses) : text(addresses.map(\.description).joined(separator: " "))
  }
}

extension ServiceError {
  /// With Weave, whatever is refused is a bad request.
  fileprivate func asWeaves(_ beginning: String = "") -> ServiceError {
    let isRefusal = [.notFound, .conflict].contains(kind)
    return ServiceError(
      isRefusal ? .invalidRequest : kind, beginning + message, field: field, accepted: accepted)
  }
}
