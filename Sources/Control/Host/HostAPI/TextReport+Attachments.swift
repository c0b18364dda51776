// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Inet

extension TextReport {
  /// `weft ps`: one `NAME MAC ADDRESS/LENGTH...` line per container, without a header. Attachments
  /// that are down are marked at the end of the line.
  package static func text(_ attachments: [AttachmentReport]) -> String {
    var table = TextTable([.left, .left, .left], separator: " ")
    for attachment in attachments {
      var last =
        attachment.addresses.map(\.description)
        + (attachment.ipv6Addresses ?? []).map(\.description)
      if let vlan = attachment.vlan { last.append("vlan:\(attachment.parent ?? "").\(vlan)") }
      if let memif = attachment.memif {
        last.append(memif.socket == attachment.netns ? "memif" : "memif:\(memif.socket)")
        if !memif.connected, attachment.state == .attached { last.append("(no client)") }
      }
      if let dpdk = attachment.dpdk {
        last.append(dpdk.connected || attachment.state == .down ? "dpdk" : "dpdk (no link)")
      }
      if let name = attachment.containerName { last.append("name:\(name)") }
      if attachment.state == .down {
        last.append(attachment.detail.isEmpty ? "down" : "down: \(attachment.detail)")
      }
      let cells = [
        attachment.identifier,
        attachment.mac.description,
      ]
      table.append(cells + [last.joined(separator: " ")])
    }
    return lines(table.lines())
  }

  /// `weft attach`: the requested addresses, plus the client settings for a memif port.
  package static func text(
    attached report: AttachmentReport, ipv6: ContainerIPv6Prefix? = nil
  ) -> String {
    let granted = line(of: report.granted ?? report.addresses, ipv6: ipv6)
    guard let memif = report.memif else { return granted }
    return granted
      + lines([
        "socket:  \(memif.socket)", "address: \(list(report.addresses))",
        "mac:     \(report.mac)", "mtu:     \(memif.mtu)", "dpdk:    --vdev=\(memif.vdev)",
      ])
  }

  /// Weave Net's attach and detach output: one line of addresses without prefix lengths.
  package static func addresses(
    _ reports: [AttachmentReport], typed: [AddressArgument] = [], defaultSubnet: IPv4Prefix? = nil,
    ipv6: ContainerIPv6Prefix? = nil
  ) -> String {
    line(of: typed.ordering(reports.flatMap(\.addresses), defaultSubnet: defaultSubnet), ipv6: ipv6)
  }
}

extension WeaveCompatibleRenderer {
  /// `weave ps`: each container's ID, MAC address and IP addresses, separated by spaces.
  package static func containers(_ attachments: [AttachmentReport]) -> String {
    lines(
      attachments.map { one in
        let label: String = one.container ?? ContainerNamespace.label(one.netns)
        // Scripts count fields, and `pid 42` would be two.
        let word: String = label.split(separator: " ").joined(separator: ":")
        return ([word, "\(one.mac)"] + one.addresses.map(\.description)).joined(separator: " ")
      })
  }
}
