// SPDX-License-Identifier: Apache-2.0

internal import HostComponents
internal import APICore
package import Components
internal import DNSComponents
package import HostAPI
package import IPAMAPI
package import IPAMComponents
package import Inet

// How the container runtimes use the `AddressHistory`. Without IPAM, nothing is remembered.
extension ControlPlane {
  package func expect(_ request: ContainerStartRequest) { dispatcher.addresses?.expect(request) }

  /// Returns the address that a new Docker container is to ask for: that of the container which it
  /// replaces, or a newly allocated one. Waits indefinitely.
  package func reserveAddress(
    in range: IPv4Prefix, forName name: String, container: String?
  ) async throws(ControlPlaneError) -> IPv4Address {
    let holder: String = AddressOwnerReport.reservation(name)
    expect(ContainerStartRequest(owner: holder, container: container, name: name))
    if let address = dispatcher.addresses?.addressInUse(awaitedBy: holder, in: range) {
      return address
    }
    return try await allocate(range, for: holder).address
  }

  /// Records one address of a container. With `keepsNames`, the address's current DNS names stay in
  /// their network while the container is stopped.
  package func assign(_ address: ContainerAddress, keepsNames: Bool = false) {
    assign([address], to: address.id, areAll: false, keepsNames: keepsNames)
  }

  /// Replaces the addresses of a running container, or ends those of a removed one.
  package func setAddresses(
    _ addresses: [ContainerAddress], of id: String, keepsNames: Bool = false
  ) {
    assign(addresses, to: id, areAll: true, keepsNames: keepsNames)
  }

  private func assign(
    _ addresses: [ContainerAddress], to id: String, areAll: Bool, keepsNames: Bool
  ) {
    var addresses: [ContainerAddress] = addresses
    for index in addresses.indices where keepsNames {
      addresses[index].hostnames =
        dispatcher.names?.hostnames(at: addresses[index].prefix.address) ?? []
    }
    changeUnlessStopping {
      $0.addresses?.assign(addresses, to: id, areAll: areAll, at: dependencies.clock(), &$1)
    }
  }

  /// See `IPAMController.takeDisplaced`.
  package func takeDisplacedContainers() -> [String] {
    var displaced: [String]?
    changeUnlessStopping { displaced = $0.addresses?.takeDisplaced(at: dependencies.clock(), &$1) }
    return displaced ?? []
  }

  package func historyEntry(at address: IPv4Address) -> AddressHistory.Entry? {
    dispatcher.addresses?.historyEntry(at: address)
  }

  /// Whether this host can allocate the address.
  package func isFree(_ address: IPv4Address) -> Bool {
    dispatcher.addresses?.isFree(address) == true
  }

  /// Whether this host owns a free address in `range` that no stopped container has reserved.
  package func hasSpareAddress(in range: IPv4Prefix) -> Bool {
    dispatcher.addresses?.hasSpareAddress(in: range) == true
  }

  package func isAttached(_ address: IPv4Address) -> Bool {
    dispatcher.containers.all.holder(of: address) != nil
  }

  package func holder(of address: IPv4Address) -> String? {
    dispatcher.addresses?.holder(of: address)
  }

  package func containerAddresses() -> [ContainerAddress] {
    dispatcher.addresses?.containerAddresses ?? []
  }

  /// One report for each address that a stopped container will get back.
  package func stoppedContainerReports() -> [AttachmentReport] {
    let stopped: [ContainerAddress] = containerAddresses().filter {
      $0.recognition != nil && !isAttached($0.prefix.address)
    }
    return stopped.sorted { $0.prefix.address < $1.prefix.address }.map { one in
      var report = AttachmentReport(
        hostInterface: "", interface: "", netns: "", mac: MACAddress(bits: 0),
        addresses: [one.prefix], state: .stopped)
      (report.container, report.containerName) = (one.id, one.name)
      report.mirror(in: dependencies.prefix)
      return report
    }
  }
}
