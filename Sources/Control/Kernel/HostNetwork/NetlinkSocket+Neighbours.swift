// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Glibc
package import Inet

/// An entry in the kernel's ARP or NDP neighbour table.
package struct Neighbour: Hashable, Sendable {
  /// The neighbour unreachability detection state (`NUD_…`; RFC 4861, section 7.3.2).
  package enum State: Hashable, Sendable {
    case none
    case incomplete
    case reachable
    case stale
    case delay
    case probe
    case failed
    case noARP
    case permanent
  }

  package let interface: InterfaceIndex
  package let address: UnderlayAddress
  package let state: State
  package let mac: MACAddress?
  /// Whether the kernel keeps the entry fresh without traffic (NTF_EXT_MANAGED).
  package let isManaged: Bool
  /// The protocol ID of the entry's creator (NDA_PROTOCOL), or 0 if unset.
  package let origin: UInt8

  /// The protocol ID that marks Weft's entries, so that a later daemon can find them.
  package static let ownOrigin: UInt8 = 87

  /// Whether Weft created the entry and it has not since been made permanent.
  package var isOurs: Bool { isManaged && origin == Self.ownOrigin && state != .permanent }

  /// The MAC address, if the state allows sending to it.
  package var usableMAC: MACAddress? {
    switch state {
    case .none, .incomplete, .failed: nil
    case .reachable, .stale, .delay, .probe, .noARP, .permanent: mac
    }
  }

  /// Parses an `RTM_NEWNEIGH` or `RTM_DELNEIGH` message. Returns nil unless it is IPv4 or IPv6.
  init?(_ reply: NetlinkReply) throws(HostNetworkError) {
    let call = "RTM_GETNEIGH"
    guard let header = reply.header(ndmsg.self) else {
      throw .malformedReply(call: call, reason: "\(reply.payload.count) bytes for a neighbour")
    }
    guard [AF_INET, AF_INET6].contains(Int32(header.ndm_family)) else { return nil }
    let attributes = try reply.attributes(after: ndmsg.self, call: call)
    guard let address = attributes[type: NDA_DST]?.underlayAddress,
      header.ndm_ifindex > 0
    else { throw .malformedReply(call: call, reason: "a neighbour without address or interface") }
    interface = InterfaceIndex(rawValue: header.ndm_ifindex)
    self.address = address
    state = State(bits: Int32(header.ndm_state))
    mac = attributes[type: NDA_LLADDR]?.mac
    let flags = attributes[type: NDA_FLAGS_EXT]?.uint32 ?? 0
    isManaged = flags & UInt32(NTF_EXT_MANAGED) != 0
    origin = attributes[type: NDA_PROTOCOL]?.uint8 ?? 0
  }
}

extension Neighbour.State {
  fileprivate init(bits: Int32) {
    self =
      switch bits {
      case NUD_INCOMPLETE: .incomplete
      case NUD_REACHABLE: .reachable
      case NUD_STALE: .stale
      case NUD_DELAY: .delay
      case NUD_PROBE: .probe
      case NUD_FAILED: .failed
      case NUD_NOARP: .noARP
      case NUD_PERMANENT: .permanent
      default: .none
      }
  }
}

extension NetlinkSocket {
  /// Returns the neighbour entries of all interfaces.
  package mutating func neighbours() throws(HostNetworkError) -> [Neighbour] {
    let message = NetlinkRequestBuilder(type: RTM_GETNEIGH, header: ndmsg())
    return try dump(message, call: "RTM_GETNEIGH") { (reply) throws(HostNetworkError) in
      Int(reply.type) == RTM_NEWNEIGH ? try Neighbour(reply) : nil
    }
  }

  /// Looks up one neighbour entry.
  package mutating func neighbour(
    _ address: UnderlayAddress, on interface: InterfaceIndex
  ) throws(HostNetworkError) -> Neighbour? {
    let message = neighbourMessage(RTM_GETNEIGH, address, interface)
    return try lookUp(
      message, call: "RTM_GETNEIGH", subject: address.description, tolerating: [ENOENT, ENODEV],
      parse: Neighbour.init)
  }

  /// Makes the kernel resolve an address and keep it fresh, and returns the current entry.
  ///
  /// Permanent entries, which would lose that state, and entries managed by other software are used
  /// unchanged. Dynamic entries become managed by Weft.
  ///
  /// Before Linux 5.16 there are no managed entries. Each call then triggers one resolution if
  /// needed, and the notification that the entry is stale or failed causes the next call.
  package mutating func resolveNeighbour(
    _ address: UnderlayAddress, on interface: InterfaceIndex
  ) throws(HostNetworkError) -> Neighbour? {
    if let known = try neighbour(address, on: interface) {
      if known.isManaged || known.state == .permanent || known.state == .noARP { return known }
      try manage(address, on: interface, flags: NLM_F_CREATE)
    } else {
      do {
        try manage(address, on: interface, flags: NLM_F_CREATE | NLM_F_EXCL)
      } catch .system(let error) where error.errno == EEXIST {
        // The entry was created concurrently. The next call checks whether it may be managed.
      }
    }
    return try neighbour(address, on: interface)
  }

  /// Removes an entry created by `resolveNeighbour`. Returns false if there is none.
  @discardableResult
  package mutating func removeManagedNeighbour(
    _ address: UnderlayAddress, on interface: InterfaceIndex
  ) throws(HostNetworkError) -> Bool {
    guard let known = try neighbour(address, on: interface), known.isOurs else { return false }
    return try removeNeighbour(address, on: interface)
  }

  /// Removes a neighbour entry. Returns false if there is none.
  @discardableResult
  mutating func removeNeighbour(
    _ address: UnderlayAddress, on interface: InterfaceIndex
  ) throws(HostNetworkError) -> Bool {
    try request(
      neighbourMessage(RTM_DELNEIGH, address, interface), call: "RTM_DELNEIGH",
      subject: address.description, tolerating: [ENOENT])
  }

  /// Removes all entries created by `resolveNeighbour`, in this or an earlier process, except for
  /// `wanted` on `interface`.
  package mutating func removeManagedNeighbours(
    except wanted: Set<UnderlayAddress> = [], on interface: InterfaceIndex? = nil
  ) throws(HostNetworkError) {
    for neighbour in try neighbours() where neighbour.isOurs {
      if neighbour.interface == interface, wanted.contains(neighbour.address) { continue }
      try removeManagedNeighbour(neighbour.address, on: neighbour.interface)
    }
  }

  private mutating func manage(
    _ address: UnderlayAddress, on interface: InterfaceIndex, flags: Int32
  ) throws(HostNetworkError) {
    // Without `NTF_USE`, a kernel that ignores NDA_FLAGS_EXT would clear the entry.
    var message = neighbourMessage(RTM_NEWNEIGH, flags: flags, address, interface, use: true)
    message.append(NDA_FLAGS_EXT, UInt32(NTF_EXT_MANAGED))
    message.append(NDA_PROTOCOL, Neighbour.ownOrigin)
    try request(message, call: "RTM_NEWNEIGH", subject: address.description)
  }

  mutating func setPermanentNeighbour(
    _ address: UnderlayAddress, at mac: MACAddress, on interface: InterfaceIndex
  ) throws(HostNetworkError) {
    var message = neighbourMessage(
      RTM_NEWNEIGH, flags: NLM_F_CREATE | NLM_F_REPLACE, address, interface, state: NUD_PERMANENT)
    message.append(NDA_LLADDR, mac)
    try request(message, call: "RTM_NEWNEIGH", subject: address.description)
  }

  private func neighbourMessage(
    _ type: Int, flags: Int32 = 0, _ address: UnderlayAddress, _ interface: InterfaceIndex,
    use: Bool = false, state: Int32 = 0
  ) -> NetlinkRequestBuilder {
    var header = ndmsg()
    header.ndm_flags = use ? UInt8(NTF_USE) : 0
    header.ndm_state = UInt16(state)
    header.ndm_family = address.familyNumber
    header.ndm_ifindex = interface.rawValue
    var message = NetlinkRequestBuilder(type: type, flags: flags, header: header)
    message.append(NDA_DST, bytes: address.bytes)
    return message
  }
}
