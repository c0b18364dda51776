// SPDX-License-Identifier: Apache-2.0

// Parses and writes packet headers without copying and without unsafe code.
//
// Each protocol has field offsets, a borrowed view (`…Header`) and an owned value (`…Fields`) that
// encodes new headers. A view's initialiser validates all lengths, so its accessors cannot trap on
// any input. Writers validate in the same way and modify fields in place.
//
// In reading order:
// - `Bytes.swift`: big-endian loads and stores on spans.
// - `InternetChecksum`: the RFC 1071 sum and its incremental update.
// - `EthernetHeader`, `EthernetFields`, `EtherType`.
// - `ARPHeader`, `ARPPacket`, `ARPOperation`.
// - `IPv4Header`, `IPv4Fields`, `IPProtocol`.
// - `UDPHeader`, `UDPFields`.
// - `VXLANHeader`, `VXLANWriter`, `VXLANFields`.
// - `VXLANTemplate`, `parseVXLAN`: encapsulation and decapsulation on the hot path.
// - `ESPEncapsulation`, `parseESP`, `ParsedESP`: VXLAN in ESP.
// - `OuterIPv6Addresses`, `ParsedIPv6`: outer headers for an IPv6 underlay.
// - `SleeveHeader`, `SleeveFields`, `SleeveRecordHeader`, `SleeveRecordFields`, `SleeveSequence`,
//   `SleeveControlFrame`, `SleeveEncapsulation`: Weave Net's sleeve protocol.
// - `InnerPacketMTUInfo`, `writePacketTooBig`, `IPv4Fragmentation`, `clampSegmentSize`: MTU
//   handling.
// - `PartialChecksum`: checksums left to offload.
// - `OffloadHeaderOffsets`, `CoalescedSegments`: GSO and GRO.
// - `flowHash`, `outerSourcePort`: entropy for underlay ECMP.
