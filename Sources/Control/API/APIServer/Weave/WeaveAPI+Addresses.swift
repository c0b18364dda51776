// SPDX-License-Identifier: Apache-2.0

import Components
import HostAPI
import IPAMAPI
import Inet

extension WeaveAPI {
  static let addressRoutes: [APIRoute<Self>] = [
    .on(API.listOwners) { api, _ in
      _ = try await api.allocation()
      return AddressOwners(await api.service.holders())
    },
    .negotiated(API.listAddresses, text: line) {
      try await $0.held(by: $1, in: $0.allocation().defaultSubnet)
    },
    .negotiated(API.allocate, text: line) { [try await $0.allocate(nil, for: $1)] },
    .on(API.release) { try await $0.release(nil, of: $1, or: "Delete: no addresses for \($1)") },
    .negotiated(API.listAddressesInSubnet, text: line) { api, path in
      _ = try await api.allocation()
      return try await api.held(by: path[0], in: URLPathAddressParser.subnet(path[1], path[2]))
    },
    .negotiated(API.allocateInSubnet, text: line) {
      [try await $0.allocate($1.prefix, for: $1.id)]
    },
    .on(API.claim) { try await $0.claim($1.prefix, for: $1.id) },
    .on(API.releaseAddress) { api, parts in
      guard let address = IPv4Address(parts[1]) else {
        throw ServiceError(.invalidRequest, "invalid IP Address: \(parts[1])")
      }
      try await api.release(
        address, of: parts[0],
        or: "Unable to free: Free: address \(address) not found for \(parts[0])")
    },
    .negotiated(API.allocation, text: WeaveCompatibleRenderer.shares) { api, _ in
      guard let allocation = await api.service.allocation() else { throw await api.noAllocation() }
      return allocation
    },
    .negotiated(API.defaultSubnet, text: \.description) { api, _ in
      try await api.allocation().defaultSubnet
    },
    .negotiated(API.tracker, text: \.self) { api, _ in
      _ = try await api.allocation()
      return ""
    },
    .on(API.prime) { api, _ in
      _ = try await api.allocation()
      try await api.service.prime()
    },
    .custom(API.leave) { api, isForced, wantsJSON in
      if !isForced { _ = try await api.allocation() }
      let report = LeaveReport(heir: try await api.service.leave(isForced: isForced))
      return wantsJSON ? try .json(report) : .noContent
    },
    .custom(API.takeOver) { try await $0.takeOver($1, wantsJSON: $2) },
    .on(API.exposeAddress) { try await $0.expose($1.0, form: $1.1) },
  ]

  /// Translates Weave's ID for the host itself; other IDs are unchanged.
  static func holder(_ id: String) -> String {
    id == AttachmentReport.host ? AddressOwnerReport.host : id
  }

  private static func line(_ addresses: [IPv4Prefix]) -> String {
    addresses.map(\.description).joined(separator: " ")
  }

  private func held(by id: String, in subnet: IPv4Prefix) async -> [IPv4Prefix] {
    await service.addresses(of: Self.holder(id)).filter { prefix in
      let address: IPv4Address = prefix.address
      return subnet.contains(address) && address != subnet.network && address != subnet.broadcast
    }
  }

  private func allocate(_ subnet: IPv4Prefix?, for id: String) async throws -> IPv4Prefix {
    do { return try await service.allocate(subnet, for: Self.holder(id)) } catch {
      // Check for disabled IPAM only on failure, to save a control plane round trip per allocation.
      _ = try await allocation()
      throw ServiceError(error).weaveCompatible()
    }
  }

  private func claim(_ address: IPv4Prefix, for id: String) async throws {
    _ = try await allocation()
    guard address.address.isUnicast else {
      throw ServiceError(
        .invalidRequest, "Unable to claim: \(address) is not the address of a host")
    }
    let holder: String = id == AddressOwnerReport.nameless ? "\(address.address)" : Self.holder(id)
    do { try await service.claim(address, for: holder) } catch {
      throw ServiceError(error).weaveCompatible("Unable to claim: ")
    }
  }

  /// Releases addresses. If there are none, throws the message `nothing`, which Weave clients match
  /// on.
  private func release(
    _ address: IPv4Address?, of id: String, or nothing: String
  ) async throws {
    _ = try await allocation()
    let released: [IPv4Prefix]
    do { released = try await service.release(address, of: Self.holder(id)) } catch {
      let error = ServiceError(error)
      throw error.kind == .notFound
        ? ServiceError(.invalidRequest, nothing) : error.weaveCompatible()
    }
    guard !released.isEmpty else { throw ServiceError(.invalidRequest, nothing) }
  }

  /// For an unknown peer, text clients get "0 IPs" as in Weave Net, and JSON clients get an error.
  private func takeOver(_ peer: String, wantsJSON: Bool) async throws -> APIResponse {
    _ = try await allocation()
    if wantsJSON { return try await .json(service.takeOver(peer)) }
    var count: UInt64 = 0
    do { count = try await service.takeOver(peer).count } catch {
      guard ServiceError(error).kind == .notFound else { throw error }
    }
    return .text("\(count) IPs taken over from \(peer)\n")
  }

  private func expose(_ address: IPv4Prefix, form: FormParameters) async throws {
    let flag: String = form.values(of: "skipNAT").last ?? ""
    guard let skips = Self.flags[flag] else {
      throw ServiceError(.invalidRequest, "unable to parse skipNAT option: \(flag)")
    }
    let request = ExposeHostRequest(addresses: [.address(address)], masquerade: !skips)
    try request.check()
    do { _ = try await service.expose(request) } catch {
      let error = ServiceError(error)
      throw ServiceError(error.kind, "unable to expose: \(error.message)", code: error.code)
    }
  }

  /// The values of Go's `strconv.ParseBool`, plus the empty string.
  private static let flags: [String: Bool] = [
    "1": true, "t": true, "T": true, "true": true, "TRUE": true, "True": true,
    "0": false, "f": false, "F": false, "false": false, "FALSE": false, "False": false, "": false,
  ]

  /// Returns the IPAM status, or throws the reason IPAM is disabled.
  private func allocation() async throws(ServiceError) -> AllocationReport {
    guard let allocation = await service.allocation() else { throw await noAllocation() }
    guard allocation.phase != .off else {
      throw ServiceError(
        .notFound,
        allocation.problems.isEmpty
          ? "this host gives out no addresses" : allocation.problems.joined(separator: "; "),
        code: .featureDisabled)
    }
    return allocation
  }

  private func noAllocation() async -> ServiceError {
    ServiceError(
      .notFound,
      await service.meshReport() == nil
        ? ControlPlaneError.noMesh.description
        : "this weftd gives out no addresses; its configuration says so under [ipam]",
      code: .featureDisabled)
  }
}

extension ServiceError {
  /// Maps 404 and 409 to 400, as Weave Net does, and prefixes the message.
  fileprivate func weaveCompatible(_ beginning: String = "") -> ServiceError {
    let isRefusal = [.notFound, .conflict].contains(kind)
    return ServiceError(
      isRefusal ? .invalidRequest : kind, beginning + message, code: code, field: field,
      accepted: accepted)
  }
}
