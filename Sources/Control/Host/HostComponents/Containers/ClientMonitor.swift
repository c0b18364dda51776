// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Components
package import Forwarding
internal import HostNetwork
package import Inet
internal import Logging
package import Mesh
internal import Routing

/// Tells the other components when the client of a memif or DPDK port ends, stalls or returns.
///
/// Such a port outlasts its client, unlike the veth of a container.
package final class ClientMonitor: Component {
  private struct Client {
    var identity: IsolationRules.PermittedSourceAddresses
    var liveness: ClientLiveness
  }

  private let dependencies: Dependencies
  private var clients: [PortIndex: Client] = [:]
  /// The outages that the previous daemon announced; nil once its ports have been taken over.
  private var inherited: [MACAddress: PortOutage]?
  private var disconnectedAddresses: Set<IPv4Address> = []
  private var hostMAC: MACAddress?

  package init(inherited: [MACAddress: PortOutage], _ dependencies: Dependencies) {
    self.inherited = inherited
    self.dependencies = dependencies
  }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .configured: inherited = nil
    case .hostMAC(let mac): hostMAC = mac
    case .attachedContainer(let port, let container?) where container.canMigrate:
      add(container.identity, at: port, &outbox)
      announceAddresses(&outbox)
    case .attachedContainer(let port, nil) where clients[port] != nil:
      clients[port] = nil
      announceAddresses(&outbox)
    case .second where !clients.isEmpty:
      for port in clients.keys.sorted(by: { $0.number < $1.number }) { sample(port, &outbox) }
      announceAddresses(&outbox)
    default: break
    }
  }

  private func add(
    _ identity: IsolationRules.PermittedSourceAddresses, at port: PortIndex,
    _ outbox: inout EventOutbox
  ) {
    clients[port]?.identity = identity
    guard clients[port] == nil else { return }
    let outage: PortOutage? = if let inherited { inherited[identity.mac] } else { .awaited }
    clients[port] = Client(identity: identity, liveness: ClientLiveness(outage))
    outbox.emit(.portOutage(port, outage))
  }

  private func sample(_ port: PortIndex, _ outbox: inout EventOutbox) {
    let before: PortOutage? = outage(at: port)
    clients[port]?.liveness.tick(dependencies.engine.status(of: port))
    guard let client: Client = clients[port] else { return }
    if client.liveness.needsProbe, let hostMAC, let own = client.identity.addresses.first {
      let probe: [UInt8] = GratuitousARP.inertFrame(
        to: own.address, at: client.identity.mac, from: hostMAC)
      outbox.send(.hostPort(.transmit([probe])))
    }
    guard client.liveness.outage != before else { return }
    let state: String = client.liveness.outage?.rawValue ?? "connected"
    dependencies.logger.notice(
      "port's client",
      metadata: ["port": "\(port.number)", "mac": "\(client.identity.mac)", "state": "\(state)"])
    outbox.emit(.portOutage(port, client.liveness.outage))
  }

  private func announceAddresses(_ outbox: inout EventOutbox) {
    let gone: [Client] = clients.values.filter { $0.liveness.outage == .disconnected }
    let addresses = Set(gone.flatMap { $0.identity.addresses.map(\.address) })
    guard addresses != disconnectedAddresses else { return }
    disconnectedAddresses = addresses
    outbox.emit(.addressesDisconnected(addresses))
  }

  // MARK: Reports

  package func outage(at port: PortIndex) -> PortOutage? { clients[port]?.liveness.outage }

  /// Reports the stalled clients. One that has ended is no more a problem than a stopped container.
  package func problems(name: (PortIndex) -> String?) -> [Problem] {
    let messages: [String] = clients.filter { $1.liveness.outage == .stalled }.map { port, client in
      let title: String = name(port) ?? "\(client.identity.mac)"
      guard client.liveness.isSilent, dependencies.engine.status(of: port)?.mode == .dpdk else {
        return "\(title) \(PortOutage.stalled.explanation)"
      }
      return "\(title) is connected, but neither takes nor sends frames; set the guest's interface "
        + "up, and share its memory: QEMU needs a memory backend with share=on, and libvirt "
        + "<access mode='shared'/>"
    }
    return messages.sorted().prefix(8).coded(.portStalled)
  }
}
