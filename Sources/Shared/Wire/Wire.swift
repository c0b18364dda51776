// SPDX-License-Identifier: Apache-2.0

// Bytes on the wire as typed fields, in both directions, without copying and without unsafe code.
//
// Each protocol has one file with the same parts in the same order: the offsets of its fields, a
// view (`…Header`), a writer, a value (`…Fields`) and the value's description. A view looks at
// bytes that belong to somebody else. Its initialiser is the only place that can fail: it checks
// every length that the fields claim, and after it no accessor can trap, whatever the bytes are. A
// writer has the same check and changes fields in place. A value stands alone, can be kept and
// compared, and encodes a new header.
//
// In reading order:
// - `Bytes.swift`: big-endian loads and stores on spans, which all the rest is made of.
// - `InternetChecksum`: the sum of RFC 1071 and its incremental update.
// - `EthernetHeader`, `EthernetFields`, `EtherType`.
// - `ARPHeader`, `ARPPacket`, `ARPOperation`.
// - `IPv4Header`, `IPv4Fields`, `IPProtocol`.
// - `UDPHeader`, `UDPFields`.
// - `VXLANHeader`, `VXLANWriter`, `VXLANFields`.
// - `VXLANTemplate` and `parseVXLAN`: the two ends of the hot path. One writes all 50 bytes before
//   an inner frame, the other checks a whole outer frame and says where the inner one is.
// - `ESPEncapsulation`: what is around an inner frame that travels sealed; a `VXLANTemplate` writes
//   it.
// - `parseESP`, `ParsedESP`: a packet in which VXLAN is sealed, and what is in it when it is open.
// - `IPv6AddressPair`, `ParsedIPv6`: the same two ends over an underlay of IPv6.
// - `SleeveHeader`, `SleeveEncryptedHeader`, `SleeveFields`, `SleeveRecordHeader`,
//   `SleeveRecordFields`: datagrams of Weave Net's overlay; `SleeveRecords` finds all records of
//   one, `SleeveSequence` makes its nonce, `SleeveControlFrame` is what two ends say themselves;
//   `SleeveEncapsulation`: the outer headers, which a `VXLANTemplate` writes for it, too.
// - `InnerPacket`: what a frame carries that is too long for its way. `writeTooBigAnswer` tells its
//   sender what fits, `IPv4Fragmentation` cuts it, and `clampSegmentSize` has TCP not send it.
// - `PartialChecksum`: what was left to a NIC where there is none.
// - `SegmentLayout`, `CoalescedSegments`: GSO packets, cut and joined.
// - `flowHash` and `outerSourcePort`: which path through the underlay a frame takes.
