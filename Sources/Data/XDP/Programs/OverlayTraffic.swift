// SPDX-License-Identifier: Apache-2.0

internal import CPrograms
public import Forwarding
public import Inet

/// The maps that select overlay traffic on the underlay: UDP by address and port, ESP by
/// association.
///
/// IPv6 addresses are keyed by their 32-bit `UnderlayAddress.digest`.
extension XDPProgram {
  public static var overlayAddressCapacity: Int { Int(CPROGRAMS_OVERLAY_ADDRESS_COUNT) }

  public static var securityAssociationCapacity: Int {
    Int(CPROGRAMS_SECURITY_ASSOCIATION_COUNT)
  }

  private var addresses: BPFMap<cprograms_overlay_address> {
    BPFMap(descriptor: mapDescriptor, name: XDPProgram.mapName(.underlay))
  }

  private var associations: BPFMap<cprograms_security_association> {
    BPFMap(descriptor: securityDescriptor, name: XDPProgram.securityMapName)
  }

  /// Replaces the addresses whose UDP traffic this underlay program redirects.
  ///
  /// Unchanged addresses are not interrupted. Stale ones are removed first so that a full map can
  /// be replaced.
  public borrowing func setOverlayAddresses(
    _ addresses: [SocketAddress]
  ) throws(ProgramError) {
    precondition(kind == .underlay, "only the underlay has overlay addresses")
    let wanted = Set(addresses)
    guard wanted.count <= XDPProgram.overlayAddressCapacity else {
      throw .tooManyOverlayAddresses(
        count: wanted.count, capacity: XDPProgram.overlayAddressCapacity)
    }
    let present = try overlayAddresses()
    let map = self.addresses
    for address in present.subtracting(wanted) {
      try map.remove(cprograms_overlay_address(address), "removing \(address)")
    }
    for address in wanted.subtracting(present) {
      try map.set(
        UInt32(CPROGRAMS_OVERLAY_UDP), for: cprograms_overlay_address(address),
        "adding \(address)")
    }
  }

  /// Reads this underlay program's address map from the kernel.
  public borrowing func overlayAddresses() throws(ProgramError) -> Set<SocketAddress> {
    precondition(kind == .underlay, "only the underlay has overlay addresses")
    let keys = try addresses.keys(
      capacity: XDPProgram.overlayAddressCapacity, blank: cprograms_overlay_address())
    return Set(keys.map { SocketAddress($0) })
  }

  /// Replaces the associations whose ESP packets this underlay program redirects.
  ///
  /// Unchanged associations are not interrupted. As far as capacity allows, new ones are added
  /// before stale ones are removed, so that rekeying loses no packets.
  public borrowing func setSecurityAssociations(
    _ all: Set<InboundSAIdentifier>
  ) throws(ProgramError) {
    precondition(kind == .underlay, "only the underlay has security associations")
    let wanted = Set(all.map { InboundSAIdentifier(cprograms_security_association($0)) })
    let capacity = XDPProgram.securityAssociationCapacity
    guard wanted.count <= capacity else {
      throw .tooManySecurityAssociations(count: wanted.count, capacity: capacity)
    }
    let present = try securityAssociations()
    let added = wanted.subtracting(present)
    let removed = Array(present.subtracting(wanted))
    let early = max(0, present.count + added.count - capacity)
    let map = associations
    for association in removed.prefix(early) {
      try map.remove(cprograms_security_association(association), "removing \(association)")
    }
    for association in added {
      try map.set(
        UInt32(CPROGRAMS_SECURITY_OURS), for: cprograms_security_association(association),
        "adding \(association)")
    }
    for association in removed.dropFirst(early) {
      try map.remove(cprograms_security_association(association), "removing \(association)")
    }
  }

  /// Reads this underlay program's association map from the kernel.
  public borrowing func securityAssociations() throws(ProgramError) -> Set<InboundSAIdentifier> {
    precondition(kind == .underlay, "only the underlay has security associations")
    let keys = try associations.keys(
      capacity: XDPProgram.securityAssociationCapacity, blank: cprograms_security_association())
    return Set(keys.map { InboundSAIdentifier($0) })
  }
}

// MARK: Keys of the maps, which are in network byte order

extension SocketAddress {
  fileprivate init(_ key: cprograms_overlay_address) {
    self.init(
      IPv4Address(bits: UInt32(bigEndian: key.address)), port: UInt16(bigEndian: key.port))
  }
}

extension cprograms_overlay_address {
  fileprivate init(_ address: SocketAddress) {
    self.init(
      address: address.address.bits.bigEndian, port: address.port.bigEndian, zero: 0)
  }
}

extension InboundSAIdentifier {
  fileprivate init(_ key: cprograms_security_association) {
    self.init(
      address: UnderlayAddress(IPv4Address(bits: UInt32(bigEndian: key.address))),
      identifier: UInt32(bigEndian: key.identifier))
  }
}

extension cprograms_security_association {
  fileprivate init(_ association: InboundSAIdentifier) {
    self.init(
      address: association.address.digest.bigEndian,
      identifier: association.identifier.bigEndian)
  }
}
