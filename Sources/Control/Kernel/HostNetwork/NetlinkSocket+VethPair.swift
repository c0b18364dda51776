// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
package import Inet

/// The parameters for creating a veth pair.
package struct VethOptions: Equatable, Sendable {
  /// The name of the end that stays in this namespace.
  package var name: String
  /// The name of the other end, in its namespace.
  package var peerName: String
  /// The number of RX queues and of TX queues at each end.
  package var queueCount = 1
  package var mtu = 1500
  /// This end's MAC address; random if nil.
  package var mac: MACAddress?
  /// The other end's MAC address; random if nil.
  package var peerMAC: MACAddress?
  /// The most segments in a GSO packet that the other end sends; nil for the kernel's default.
  package var peerGSOSegmentCountMax: Int?
  /// The description (IFLA_IFALIAS) of the end that stays in this namespace, if any.
  package var alias: String?

  package init(name: String, peerName: String) {
    self.name = name
    self.peerName = peerName
  }

  fileprivate func check() throws(HostNetworkError) {
    try checkInterfaceName(name)
    try checkInterfaceName(peerName)
    try checkRange("queue count", queueCount, 1...4096)
    try checkRange("MTU", mtu, 68...65535)
    for case .some(let mac) in [mac, peerMAC] where !mac.isStation { throw .invalidMAC(mac) }
  }
}

extension NetlinkSocket {
  /// Creates a pair in this namespace with both ends down. Returns the end called `options.name`.
  package mutating func createVethPair(_ options: VethOptions) throws(HostNetworkError) -> Link {
    try createVethPair(options, peerNamespace: nil)
  }

  /// Creates a pair with its peer directly in `namespace`. Returns the local end.
  package mutating func createVethPair(
    _ options: VethOptions, peerIn namespace: borrowing NetworkNamespace
  ) throws(HostNetworkError) -> Link {
    try createVethPair(options, peerNamespace: namespace.rawDescriptor)
  }

  private mutating func createVethPair(
    _ options: VethOptions, peerNamespace: Int32?
  ) throws(HostNetworkError) -> Link {
    try options.check()
    var message = NetlinkRequestBuilder(newLink: options.name)
    message.appendEnd(options, mac: options.mac)
    message.nest(IFLA_LINKINFO) { information in
      information.append(IFLA_INFO_KIND, text: "veth")
      information.nest(IFLA_INFO_DATA) { data in
        data.nest(VETH_INFO_PEER) { peer in
          peer.append(ifinfomsg())
          peer.append(IFLA_IFNAME, name: options.peerName)
          peer.appendEnd(options, mac: options.peerMAC)
          if let count = options.peerGSOSegmentCountMax {
            peer.append(IFLA_GSO_MAX_SEGS, UInt32(count))
          }
          if let peerNamespace { peer.append(IFLA_NET_NS_FD, UInt32(peerNamespace)) }
        }
      }
    }
    do {
      try request(message, call: "RTM_NEWLINK", subject: options.name)
    } catch .system(let error) where error.errno == EEXIST {
      // The kernel does not say which of the two names is taken.
      let isHere = try link(named: options.name) != nil
      throw isHere || peerNamespace == nil
        ? .interfaceExists(
          name: isHere ? options.name : options.peerName, place: "this network namespace")
        : .interfaceExists(name: options.peerName, place: "the container")
    }
    return try finish(options)
  }

  /// Sets the alias, which the kernel does not accept at creation.
  private mutating func finish(_ options: VethOptions) throws(HostNetworkError) -> Link {
    let link = try existingLink(named: options.name)
    guard let alias = options.alias else { return link }
    do {
      try change(link.index, LinkChanges(alias: alias))
      return try existingLink(named: options.name)
    } catch {
      _ = try? deleteLink(link.index)
      throw error
    }
  }
}

extension NetlinkRequestBuilder {
  fileprivate mutating func appendEnd(_ options: VethOptions, mac: MACAddress?) {
    append(IFLA_MTU, UInt32(options.mtu))
    append(IFLA_NUM_TX_QUEUES, UInt32(options.queueCount))
    append(IFLA_NUM_RX_QUEUES, UInt32(options.queueCount))
    if let mac { append(IFLA_ADDRESS, mac) }
  }
}
