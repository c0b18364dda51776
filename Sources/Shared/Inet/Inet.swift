// SPDX-License-Identifier: Apache-2.0

// Value types for addresses and identifiers: `MACAddress`, `IPv4Address`, `IPv4Prefix`,
// `SocketAddress`, `VirtualNetwork`, `VLAN`, and the mesh's `PeerName` and `ShortID`.
// `UnderlayAddress`, `UnderlayPrefix` and `UnderlaySocketAddress` hold either IPv4 or IPv6.
// `Owner` identifies who holds an address or a name.
//
// Values are stored as integers in host byte order, with the first octet most significant, so they
// sort naturally. `Wire` converts to and from network byte order.
