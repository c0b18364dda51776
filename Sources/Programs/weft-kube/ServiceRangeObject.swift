// SPDX-License-Identifier: Apache-2.0

import Inet
import Posix

/// The fields of a Kubernetes ServiceCIDR that Weft uses.
struct ServiceRangeObject: WatchableResource {
  struct Spec: Decodable, Equatable { let cidrs: [String]? }

  static let paths: [String] = ["/apis/networking.k8s.io/v1/servicecidrs"]

  let metadata: ObjectMetadata
  let spec: Spec?

  var key: String { metadata.name }
}

extension RangeChooser {
  /// Asks the API server for the Service range, and reads this node's routes.
  init(asking server: KubernetesClient) throws(KubeError) {
    self.init(routes: Self.routes(in: Files.text("/proc/net/route", limit: 16 << 20) ?? ""))
    do {
      let list = try server.list(ServiceRangeObject.self, at: ServiceRangeObject.paths[0])
      serviceRanges = list.objects.values.flatMap { $0.spec?.cidrs ?? [] }
        .compactMap { IPv4Prefix($0)?.subnet }.sorted { $0.address < $1.address }
    } catch {
      guard error.status == 404 else { throw error }
    }
    guard serviceRanges.isEmpty else { return }
    let path: String = "/api/v1/namespaces/default/services"
    let list = try server.list(ServiceObject.self, at: path, named: "kubernetes")
    firstClusterIP = list.objects.values.first?.spec.clusterIP.flatMap { IPv4Address($0) }
  }
}
