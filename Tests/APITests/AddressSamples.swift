// SPDX-License-Identifier: Apache-2.0

import APICore
import IPAMAPI
import Inet

/// An allocation range of which host a owns half; b is reachable, c is not.
extension Samples {
  static let hosts = [
    PeerReference(name: name(10), nickname: "hosta"),
    PeerReference(name: name(11), nickname: "hostb"),
    PeerReference(name: name(12), nickname: "hostc"),
  ]

  static let allocation = AllocationReport(
    phase: .ready, range: prefix("10.32.0.0/12"), defaultSubnet: prefix("10.40.0.0/16"),
    parts: [
      .init(
        first: IPv4Address(bits: 0x0A20_0000), size: 524_288, owner: hosts[0], isReachable: true,
        version: 3),
      .init(
        first: IPv4Address(bits: 0x0A28_0000), size: 458_752, owner: hosts[1], isReachable: true,
        version: 1),
      .init(
        first: IPv4Address(bits: 0x0A2F_0000), size: 65_536, owner: hosts[2], isReachable: false,
        version: 0),
    ],
    shares: [
      .init(owner: hosts[0], count: 524_288, isReachable: true, goneSeconds: nil),
      .init(owner: hosts[1], count: 458_752, isReachable: true, goneSeconds: nil),
      .init(owner: hosts[2], count: 65_536, isReachable: false, goneSeconds: 86_400),
    ], activeCount: 3,
    waiting: [
      .init(
        holder: "/run/netns/c7", wanted: prefix("10.47.0.1/12"), isClaim: true, seconds: 62,
        reason: "hostc has it and is not there")
    ], problems: ["hostc is gone since 1d; if for good, run 'weft rmpeer hostc'"])
}
