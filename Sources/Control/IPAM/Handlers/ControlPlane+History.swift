// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
package import HostAPI
internal import HostComponents
package import IPAMAPI
internal import IPAMComponents
package import Inet

// How the container runtimes use the `AddressHistory`. Without IPAM, nothing is remembered.
extension ControlPlane {
  package func expect(_ request: ContainerStartRequest) { dispatcher.addresses?.expect(request) }

  package func owner(of address: IPv4Address) -> Owner? {
    dispatcher.addresses?.holder(of: address)
  }

  /// One report for each address that a stopped container will get back.
  package func stoppedContainerReports() -> [AttachmentReport] {
    let stopped: [ContainerAddress] = (dispatcher.addresses?.containerAddresses ?? []).filter {
      $0.recognition != nil && dispatcher.containers.all.holder(of: $0.prefix.address) == nil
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
