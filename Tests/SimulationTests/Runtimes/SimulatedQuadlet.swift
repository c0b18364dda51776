// SPDX-License-Identifier: Apache-2.0

import APICore
import Components
import ContainerComponents
import ContainerRuntimeAPI
import HostAPI
import IPAMAPI
import IPAMComponents
import Inet
import TestSupport

@testable import ControlPlane

/// A unit of Quadlet, which runs `podman run --name systemd-UNIT --replace --rm` at each start and
/// `podman rm -v -f -i` at each stop (pkg/systemd/quadlet/quadlet.go in containers/podman).
struct SimulatedQuadlet {
  static let name = "systemd-unit"
  private static let database = "/var/lib/containers/storage/db.sql"

  let world: HostWorld
  let machine: HostWorld.Machine
  let subnet: IPv4Prefix
  private(set) var run: (station: Int, id: String, address: IPv4Address)?

  /// Makes the requests of the netavark plugin.
  mutating func restart() throws {
    guard let daemon = machine.daemon else { return }
    if let run {
      world.detach(run.station, suddenly: true)
      // The watcher polls, so it sees the removal before or after the next start.
      world.after(world.milliseconds(below: 100)) { [machine] world in
        machine.daemon?.dispatcher.reconcile { $0.podman.forget([run.id]) }
        world.settle(machine)
      }
      world.pass(.milliseconds(50))
    }
    let fullID: String = SimulatedDocker.fullID(1_000_000 + world.containers.count)
    let path = "/run/netns/netns-\(world.containers.count)"
    var granted: IPv4Address?
    daemon.dispatcher.addresses?
      .expect(ContainerStartRequest(owner: path, container: fullID, name: Self.name))
    daemon.order(.subnet(subnet), for: path) { granted = $0 }
    world.settle(machine)
    world.wait("podman's address") { granted != nil }
    guard let address = granted else { return }
    let mac = MACAddress(bits: world.random.next() >> 24 | 2 << 40)
    run = (world.addStation(at: path, address, mac, on: machine), DockerName.short(fullID), address)
    let prefix = IPv4Prefix(address, clamping: subnet.length)
    var request = AttachRequest(netns: path, addresses: [.address(prefix)], mac: mac)
    request.names = [Self.name]
    let report: AttachmentReport = try daemon.dispatcher.attach(
      request.validated(), allocated: [prefix], isRetry: false)
    try daemon.dispatcher.setIdentity(report, as: request)
    _ = try daemon.dispatcher.reconcile {
      try $0.podman.apply(
        ContainerFacts(fullID: fullID, name: Self.name, phase: .running), from: Self.database,
        for: PodmanLabelsRequest(container: fullID, netns: path, database: Self.database))
    }
    world.settle(machine)
  }
}
