// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc

extension NetlinkSocket {
  /// Adds an interface to a bridge, or removes it from its bridge if nil.
  package mutating func setBridge(
    _ bridge: InterfaceIndex?, of port: Link
  ) throws(HostNetworkError) {
    var message = NetlinkRequestBuilder(type: RTM_SETLINK, header: linkHeader(port.index))
    message.append(IFLA_MASTER, UInt32(bitPattern: bridge?.rawValue ?? 0))
    try request(message, call: "RTM_SETLINK", subject: port.name)
  }

  /// Lets the bridge send frames back to the port that they came from.
  package mutating func allowHairpin(of port: Link) throws(HostNetworkError) {
    var message = NetlinkRequestBuilder(type: RTM_NEWLINK, header: linkHeader(port.index))
    message.nest(IFLA_LINKINFO) { information in
      information.nest(IFLA_INFO_SLAVE_DATA) { $0.append(IFLA_BRPORT_MODE, UInt8(1)) }
    }
    try request(message, call: "RTM_NEWLINK", subject: port.name)
  }

  /// Detaches the interface's XDP program, if any.
  package mutating func removeProgram(of link: Link) throws(HostNetworkError) {
    guard let program = link.program else { return }
    let mode: UInt32 = program.mode == .generic ? XDP_FLAGS_SKB_MODE : XDP_FLAGS_DRV_MODE
    var message = NetlinkRequestBuilder(type: RTM_SETLINK, header: linkHeader(link.index))
    message.nest(IFLA_XDP) { settings in
      settings.append(IFLA_XDP_FD, UInt32(bitPattern: -1))
      settings.append(IFLA_XDP_FLAGS, mode)
    }
    try request(message, call: "RTM_SETLINK", subject: link.name)
  }
}
