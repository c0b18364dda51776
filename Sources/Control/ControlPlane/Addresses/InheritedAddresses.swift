// SPDX-License-Identifier: Apache-2.0

package import IPAM
package import Inet
internal import Mesh
package import Reports
package import Store

extension WeaveData {
  /// What a new store begins with, on a host with these containers and addresses of its own.
  package func inheritance(
    containers: [AttachmentReport], exposed: [IPv4Prefix]
  ) -> [StoreChange] {
    guard let range, !ring.isEmpty else { return [] }
    let tenants: Tenants = Tenants([], at: MeshInstant(nanoseconds: 0))
    // Of two holders of an address the later one counts.
    var held: [(IPv4Prefix, String)] = reserved.map {
      ($0, $1 == "weave:expose" ? HolderReport.host : $1)
    }
    held += exposed.map { ($0, HolderReport.host) }
    for report in containers { held += report.addresses.map { ($0, tenants.holder(of: report)) } }
    return ring.map { StoreChange(.ring($0)) }
      + held.filter { range.contains($0.0.address) }.map { .held($0, holder: $1) }
  }
}
