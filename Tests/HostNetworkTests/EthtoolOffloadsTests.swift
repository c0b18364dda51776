// SPDX-License-Identifier: Apache-2.0

import Forwarding
import HostNetwork
import Testing

extension KernelTests {
  @Suite struct EthtoolOffloadsTests {
    @Test func nothingTravelsBesideFramesInTheEyesOfOthers() throws {
      try withHosts { host, _ in
        let before = try host.run { () throws(HostNetworkError) in
          try EthtoolOffloads().isTransmitChecksumOn("h0")
        }
        #expect(before)
        let after = try host.run { () throws(HostNetworkError) in
          let offloads = try EthtoolOffloads()
          try offloads.disableOffloads(of: "h0")
          return try offloads.isTransmitChecksumOn("h0")
        }
        #expect(!after)
        let judged = try host.execute("ethtool -k h0")
        for offload in [
          "tx-checksumming", "tx-checksum-sctp", "tcp-segmentation-offload", "tx-tcp-segmentation",
          "tx-udp-segmentation", "tx-sctp-segmentation", "tx-gso-list", "tx-vlan-offload",
          "rx-vlan-offload", "tx-vlan-stag-hw-insert", "rx-vlan-stag-hw-parse",
        ] {
          #expect(judged.contains("\(offload): off"), "\(offload) in \(judged)")
        }
        // Software GSO stays on, because it is cheaper than sending segments individually.
        #expect(judged.contains("\ngeneric-segmentation-offload: on"))
      }
    }

    @Test func offloadThatStaysIsNamed() throws {
      try withNamespaces(1) { namespaces in
        let error = #expect(throws: (any Error).self) {
          try namespaces[0].run { () throws(HostNetworkError) in
            try EthtoolOffloads().disableOffloads(of: "lo")
          }
        }
        #expect("\(error as Any)".contains("tx-checksum"))
      }
    }

    @Test func driverAndChannelsAreTold() throws {
      try withNamespaces(1) { namespaces in
        try namespaces[0].ip(
          "link add name a numtxqueues 3 numrxqueues 3 type veth peer name b numtxqueues 2")
        let (driver, channels, loopback) = try namespaces[0].run { () throws(HostNetworkError) in
          let offloads = try EthtoolOffloads()
          return (
            try offloads.driver("a"), try offloads.channels("a"), try offloads.channels("lo")
          )
        }
        #expect(driver == "veth")
        #expect(channels?.receive == 3 && channels?.transmit == 3)
        #expect(loopback == nil)
      }
    }

    @Test func missingInterfaceIsNamed() throws {
      let offloads = try EthtoolOffloads()
      let error = #expect(throws: HostNetworkError.self) {
        try offloads.disableOffloads(of: "absent0")
      }
      #expect(error?.description.contains("absent0") == true)
    }
  }
}
