// SPDX-License-Identifier: Apache-2.0

package import Inet

extension TextReport {
  /// `weft ps`: one `NAME MAC ADDRESS/LENGTH...` line per container, without a header. Attachments
  /// that are down are marked at the end of the line.
  package static func text(_ attachments: [AttachmentReport]) -> String {
    var table = TextTable([.left, .left, .left], separator: " ")
    for one in attachments {
      let name: [String] = one.containerName.map { ["name:\($0)"] } ?? []
      let last: [String] = one.addressTexts + one.portRemarks + name + one.stateRemarks
      table.append([one.identifier, one.macText, last.joined(separator: " ")])
    }
    return table.text()
  }

  /// `weft ps` on a terminal: a header, then one line for each attachment.
  package static func table(_ attachments: [AttachmentReport]) -> String {
    var table = TextTable(titles: "CONTAINER", "NAME", "MAC", "ADDRESSES", "REMARK")
    for one in attachments {
      table.append([
        one.identifier, one.containerName ?? "-", one.macText,
        one.addressTexts.joined(separator: " "),
        (one.portRemarks + one.stateRemarks).joined(separator: " "),
      ])
    }
    return table.text()
  }

  /// `weft attach`: the requested addresses, plus the client settings for a memif port or guest.
  package static func text(
    attached report: AttachmentReport, ipv6: ContainerIPv6Prefix? = nil
  ) -> String {
    let granted = line(of: report.granted ?? report.addresses, ipv6: ipv6)
    if let guest = report.dpdk {
      return granted
        + lines([
          "socket:  \(guest.device)", "address: \(list(report.addresses))",
          "mac:     \(report.mac)", "mtu:     \(guest.mtu)",
        ])
    }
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

extension AttachmentReport {
  fileprivate var addressTexts: [String] {
    addresses.map(\.description) + (ipv6Addresses ?? []).map(\.description)
  }

  fileprivate var portRemarks: [String] {
    var remarks: [String] = []
    if hasUnstableAddress == true { remarks.append("address:unstable") }
    if let vlan { remarks.append("vlan:\(parent ?? "").\(vlan)") }
    if let memif {
      remarks.append(memif.socket == netns ? "memif" : "memif:\(memif.socket)")
      if !memif.connected, state == .attached { remarks.append("(no client)") }
    }
    if let dpdk { remarks.append(dpdk.connected || state == .down ? "dpdk" : "dpdk (no link)") }
    return remarks
  }

  fileprivate var macText: String { state == .stopped ? "-" : mac.description }

  fileprivate var stateRemarks: [String] {
    state == .attached ? [] : [detail.isEmpty ? state.rawValue : "\(state.rawValue): \(detail)"]
  }
}
