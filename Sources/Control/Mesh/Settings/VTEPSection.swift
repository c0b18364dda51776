// SPDX-License-Identifier: Apache-2.0

package import Inet
import TOML

package final class VTEPSchema: SectionSchema {
  package let header = SectionHeader(
    "vtep", .repeated,
    help: "A static VXLAN endpoint (RFC 7348) to exchange frames with; one section each.")

  package let address: Setting<UnderlayAddress?> = Setting(
    required: "address",
    .ipAddress("an address of one host like \"192.0.2.1\" or \"2001:db8::1\"") {
      $0.isUnicast ? nil : "\($0) is not the unicast address of another host"
    },
    help: "The endpoint's underlay address.")

  package let vni: Setting<UInt32?> = Setting(
    required: "vni", .integer(1...16_777_215),
    help: "The VXLAN network identifier, the same at both ends. VNIs do not separate networks.")

  package let port: Setting<UInt16> = Setting(
    "port", .integer(1...65535), default: 4789,
    help: "The UDP port that the endpoint listens on.")
}

extension Configuration {
  /// A static VXLAN tunnel endpoint.
  package struct VTEP: Hashable, Sendable {
    package var address: UnderlayAddress
    package var network: VirtualNetwork
    package var port: UInt16

    package init(address: UnderlayAddress, network: VirtualNetwork, port: UInt16) {
      self.address = address
      self.network = network
      self.port = port
    }

    /// Returns nil if all endpoints have the same VNI.
    package static func joinedNetworksWarning(_ all: [VTEP]) -> String? {
      let numbers: [UInt32] = Set(all.map(\.network.bits)).sorted()
      guard numbers.count > 1 else { return nil }
      let shown: String = numbers.prefix(4).map(String.init).joined(separator: ", ")
      let more: String = numbers.count > 4 ? " and \(numbers.count - 4) more" : ""
      return
        "the VNIs \(shown)\(more) are one network on this host, so the machines of each VNI reach "
        + "all containers; use one VNI, and separate tenants by subnets or policies"
    }
  }

  mutating func addVTEPs(
    _ sections: [ConfigurationSection<VTEPSchema>], into issues: inout ConfigurationIssueCollector
  ) {
    var firstLines: [UnderlayAddress: [UInt32: Int]] = [:]
    for section in sections {
      guard let address = section.address else { continue }
      if vtepLines[address] == nil { vtepLines[address] = section.line(of: \.address) }
      guard let vni = section.vni, section.isValid(\.port) else { continue }
      if let first = firstLines[address]?[vni] {
        issues.add(
          line: section.storage.line, key: "vtep",
          "\(address) with vni \(vni) is already there, in \(sources.name(of: first))",
          accepted: "each pair of address and vni once")
      } else {
        firstLines[address, default: [:]][vni] = section.storage.line
      }
      vteps.append(VTEP(address: address, network: VirtualNetwork(bits: vni), port: section.port))
    }
    guard let warning: String = VTEP.joinedNetworksWarning(vteps) else { return }
    let other = sections.first { $0.vni != nil && $0.vni != vteps.first?.network.bits }
    issues.add(
      line: other?.line(of: \.vni), key: "vtep.vni", warning, accepted: "", weight: .remark)
  }
}
