// SPDX-License-Identifier: Apache-2.0

@_exported public import APICore

// The requests, reports and text of services: a `BalancedService` has replicas on any host, and a
// `PortForwardRequest` exports or imports one port of this host. An `ImportRequest` imports for
// some networks.

extension API {
  package static let listServices = APIRequest<Void, [PortForwardReport]>(
    .get, "/services", input: .empty, output: .json,
    summary: "Lists this host's exports and imports.")

  package static let addService = APIRequest<PortForwardRequest, PortForwardReport>(
    .post, "/services", input: .json { try $0.check() }, output: .json, traits: [.cancellable],
    summary: """
      Adds an `export` or `import` of a `tcp` or `udp` port, with a target like `db:5432`. Returns \
      the service.
      """)

  package static let bindService = APIRequest<
    (name: String, target: PortForwardDestination), PortForwardReport
  >(
    .put, "/services/{name}",
    input: APIRequestCodec(
      fields: PortForwardRetargetRequest.fields.map(\.name),
      encode: {
        try RequestParts(path: [$0.name], json: PortForwardRetargetRequest(target: $0.target))
      },
      decode: { ($0.path[0], try $0.json(PortForwardRetargetRequest.self).target) }),
    output: .json,
    summary: "Sends new connections to another target. Returns the service.")

  package static let removeService = APIRequest<String, PortForwardReport>(
    .delete, "/services/{name}", input: .path, output: .json,
    summary: "Removes an export or import, and returns it.")

  package static let addBalancedService = APIRequest<BalancedService, BalancedServiceReport>(
    .post, "/cluster/services", input: .json { try $0.validate() }, output: .json,
    traits: [.cancellable],
    summary: """
      Creates a cluster-wide service, and returns it. `ports`, `replicas` and `publish` are lists \
      of the values that the command's options take.
      """)

  package static let replaceBalancedService = APIRequest<BalancedService, BalancedServiceReport>(
    .put, "/cluster/services", input: .json { try $0.validate() }, output: .json,
    traits: [.cancellable],
    summary: "Replaces a cluster-wide service, and returns it.")

  package static let listBalancedServices = APIRequest<Void, [BalancedServiceReport]>(
    .get, "/cluster/services", input: .empty, output: .json,
    summary: "Lists the cluster-wide services with their replicas.")

  package static let balancedService = APIRequest<String, BalancedServiceReport>(
    .get, "/cluster/services/{name}", input: .path, output: .json,
    summary: "Returns one cluster-wide service.")

  package static let removeBalancedService = APIRequest<String, BalancedServiceReport>(
    .delete, "/cluster/services/{name}", input: .path, output: .json,
    summary: "Removes a cluster-wide service, and returns it.")
}
