// SPDX-License-Identifier: Apache-2.0

package import Inet
@_exported public import APICore

// The requests, reports and text of address allocation. This file has the paths of Weave Net's API,
// and `NetworkAPI.swift` those of named networks.

extension API {
  package static let announceStart = APIRequest<ContainerStartRequest, Void>(
    .post, "/containers/starts", input: .json { try $0.check() }, output: .status(204),
    summary: "Says which container is about to ask for addresses, so that it gets its last ones.")

  package static let listOwners = APIRequest<Void, AddressOwners>(
    .get, "/ip", input: .empty, output: .json, traits: [.weave],
    summary: "Lists the addresses in use on this host by owner, always as JSON.")

  package static let listAddresses = APIRequest<String, [IPv4Prefix]>(
    .get, "/ip/{id}", input: .path, output: .json, traits: [.weave],
    summary: "Lists an owner's addresses in the default subnet.")

  package static let allocate = APIRequest<String, [IPv4Prefix]>(
    .post, "/ip/{id}", input: .path.ignoring(["check-alive"]), output: .json,
    traits: [.weave, .cancellable],
    summary: "Returns an owner's address in the default subnet, allocating one if needed.")

  package static let release = APIRequest<String, Void>(
    .delete, "/ip/{id}", input: .path, output: .status(204), traits: [.weave],
    summary: "Releases all addresses of an owner. Fails if there is none.")

  package static let listAddressesInSubnet = APIRequest<[String], [IPv4Prefix]>(
    .get, "/ip/{id}/{ip}/{prefixlen}", input: .segments, output: .json, traits: [.weave],
    summary: "Lists an owner's addresses in a subnet.")

  package static let allocateInSubnet = APIRequest<OwnerAndPrefix, [IPv4Prefix]>(
    .post, "/ip/{id}/{ip}/{prefixlen}",
    input: .ownerAndPrefix(URLPathAddressParser.subnet).ignoring(["check-alive"]), output: .json,
    traits: [.weave, .cancellable],
    summary: "Returns an owner's address in a subnet, allocating one if needed.")

  package static let claim = APIRequest<OwnerAndPrefix, Void>(
    .put, "/ip/{id}/{ip}/{prefixlen}",
    input: .ownerAndPrefix(URLPathAddressParser.prefix).ignoring([
      "check-alive", "noErrorOnUnknown",
    ]),
    output: .status(204), traits: [.weave, .cancellable],
    summary: "Assigns a specific address to an owner.")

  package static let releaseAddress = APIRequest<[String], Void>(
    .delete, "/ip/{id}/{ip}", input: .segments, output: .status(204), traits: [.weave],
    summary: "Releases one address of an owner.")

  package static let allocation = APIRequest<Void, AllocationReport>(
    .get, "/status/ipam", input: .empty, output: .json, traits: [.weave, .readOnly],
    summary: "Returns how the range is divided among hosts.")

  package static let defaultSubnet = APIRequest<Void, IPv4Prefix>(
    .get, "/ipinfo/defaultsubnet", input: .empty, output: .json, traits: [.weave],
    summary: "Returns the default subnet.")

  package static let tracker = APIRequest<Void, String>(
    .get, "/ipinfo/tracker", input: .empty, output: .json, traits: [.weave],
    summary: "Returns an empty string: Weft does not update a cloud's route tables.")

  package static let prime = APIRequest<Void, Void>(
    .get, "/ring", input: .empty, output: .status(200), traits: [.weave, .cancellable],
    summary: "Waits until the range is divided among hosts.",
    waitTime: { _ in .seconds(100 * 365 * 86_400) })

  package static let divide = APIRequest<Void, Void>(
    .post, "/ring", input: .empty, output: .status(204),
    summary:
      "Gives this host the whole range without a vote, unless it or a peer has a division. The "
      + "caller must ensure that no other host has one, or is asked the same.")

  package static let leave = APIRequest<Bool, LeaveReport>(
    .delete, "/peer",
    input: APIRequestCodec(
      parameters: ["force"], encode: { RequestParts(query: $0 ? "force=true" : "") },
      decode: { FormParameters(encoded: $0.query)?.values(of: "force").last == "true" }),
    output: .json, traits: [.weave, .cancellable],
    summary: "Hands this host's ranges to a peer; `?force=true` detaches all containers first.")

  package static let takeOver = APIRequest<String, RangeTakeoverReport>(
    .delete, "/peer/{peer}", input: .path, output: .json, traits: [.weave, .cancellable],
    summary: "Takes over the ranges of a host that is permanently gone.")

  package static let exposeAddress = APIRequest<(IPv4Prefix, FormParameters), Void>(
    .post, "/expose/{ip}/{prefixlen}",
    input: APIRequestCodec<IPv4Prefix>(
      encode: { RequestParts(path: ["\($0.address)", "\($0.length)"]) },
      decode: { parts in
        do throws(ErrorReport) {
          return try URLPathAddressParser.prefix(parts.path[0], parts.path[1])
        } catch {
          throw ErrorReport(error: "unable to parse ip addr: \(error.error)")
        }
      }
    ).form(["skipNAT"]),
    output: .status(204), traits: [.weave, .cancellable],
    summary: "Gives the host an address on the overlay.")
}

package typealias OwnerAndPrefix = (id: String, prefix: IPv4Prefix)

extension APIRequestCodec<OwnerAndPrefix> {
  fileprivate static func ownerAndPrefix(
    _ parse: @escaping @Sendable (String, String) throws -> IPv4Prefix
  ) -> Self {
    Self(
      encode: { RequestParts(path: [$0.id, "\($0.prefix.address)", "\($0.prefix.length)"]) },
      decode: { ($0.path[0], try parse($0.path[1], $0.path[2])) })
  }
}

/// The response of `GET /ip`, with Weave Net's field names.
package struct AddressOwners: Codable, Sendable {
  package struct Owner: Codable, Sendable {
    package let containerid: String
    package let addrs: [IPv4Prefix]
  }

  package let owned: [Owner]

  package init(_ holders: [AddressOwnerReport]) {
    owned = holders.map {
      Owner(
        containerid: $0.holder == AddressOwnerReport.host
          ? AddressOwnerReport.hostInWeave : $0.holder,
        addrs: $0.addresses)
    }
  }
}
