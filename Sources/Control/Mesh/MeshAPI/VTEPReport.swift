// SPDX-License-Identifier: Apache-2.0

package import Inet

/// One configured VXLAN endpoint and whether frames can reach it.
package struct VTEPReport: Codable, Sendable, Equatable {
  /// Whether route and next hop are known.
  package enum State: String, Codable, Sendable {
    /// The outer headers are complete and frames can be sent.
    case resolved
    /// Frames to the endpoint are dropped.
    case unresolved
  }

  package var address: UnderlayAddress
  package var vni: UInt32
  /// The endpoint's UDP port.
  package var port: UInt16
  package var state: State
  /// Why the endpoint is unresolved; otherwise empty.
  package var reason: String
  /// The Ethernet destination of outer frames; nil while unknown.
  package var nextHopMAC: MACAddress?
  /// The egress interface; nil without a route.
  package var outInterface: String?
  /// The outer source address; nil without a route.
  package var sourceAddress: UnderlayAddress?

  package init(
    address: UnderlayAddress, vni: UInt32, port: UInt16, state: State, reason: String = "",
    nextHopMAC: MACAddress? = nil, outInterface: String? = nil,
    sourceAddress: UnderlayAddress? = nil
  ) {
    self.address = address
    self.vni = vni
    self.port = port
    self.state = state
    self.reason = reason
    self.nextHopMAC = nextHopMAC
    self.outInterface = outInterface
    self.sourceAddress = sourceAddress
  }

  private enum CodingKeys: String, CodingKey {
    case address, vni, port, state, reason
    case nextHopMAC = "next_hop_mac"
    case outInterface = "out_interface"
    case sourceAddress = "source_address"
  }
}
