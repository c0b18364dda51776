// SPDX-License-Identifier: Apache-2.0

import Components
import Config
import ControlPlaneTestSupport
import IPAM
import IPAMComponents
import Inet
import Mesh
import Testing

@testable import ControlPlane

extension SimulatedDocker {
  /// Starts a host with IPAM and DNS, and puts Docker 28 on it. The event stream is not connected.
  convenience init(onSingleHostIn world: HostWorld) throws {
    let range = try #require(IPv4Prefix("10.32.0.0/20"))
    let machine = world.add { options in
      options.mesh = Configuration.Mesh(nickname: options.hostName)
      options.mesh?.name = PeerName(bits: 1)
      options.allocation = .init(settings: .init(range: range, start: .consensus(peerCount: 1)))
      options.names = DNSOptions()
    }
    world.start(machine)
    self.init(version: 28, on: machine, in: world, subnet: range)
  }
}
