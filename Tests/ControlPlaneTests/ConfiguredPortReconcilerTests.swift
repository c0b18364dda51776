// SPDX-License-Identifier: Apache-2.0

import APICore
import Forwarding
import HostAPI
import HostNetwork
import Inet
import Testing

@testable import Components
@testable import ControlPlane

@Suite struct ConfiguredPortReconcilerTests {
  private let index = PortIndex(2)

  private func section(_ address: String = "10.32.0.5/12") throws -> AttachRequest {
    var request = AttachRequest(addresses: [try #require(AddressArgument(address))])
    request.memif = "/run/a.sock"
    return request
  }

  /// Simulates attaching a `[[port]]` section. Returns the resulting state and attachment record.
  private func attached(
    _ request: AttachRequest, isIsolated: Bool? = nil
  ) throws -> (ConfiguredPortReconciler, AttachmentRecord) {
    var ports = ConfiguredPortReconciler()
    ports.adopt([request], host: "a")
    let port = try #require(ports.plan([:]).attach.first)
    ports.record(port, failure: nil)
    var record = AttachmentRecord(
      containerInterface: "memif0", mac: try #require(port.valid.mac),
      addresses: [try #require(IPv4Prefix("10.32.0.5/12"))], namespaceInode: 2,
      namespacePath: "/run/a.sock", isIsolated: isIsolated)
    (record.memif, record.isConfigured) = ("/run/a.sock", true)
    return (ports, record)
  }

  @Test(arguments: ["10.32.0.5/12", "net:default", "net:10.32.0.0/12"])
  func whatIsAsTheFileSaysIsLeftAlone(_ address: String) throws {
    let isIsolated = address.hasPrefix("net:") ? true : nil
    var (ports, record) = try attached(section(address), isIsolated: isIsolated)
    ports.adopt([try section(address)], host: "a")
    #expect(ports.plan([index: record]) == ConfiguredPortReconciler.Plan())
    record.addresses = []
    #expect(ports.plan([index: record]).detach == [index])
  }

  @Test func labelsChangeInPlaceAndAllElseByANewAttachment() throws {
    let changes: [(change: (inout AttachRequest) -> Void, isInPlace: Bool)] = [
      ({ $0.labels = ["app": "fw"] }, true), ({ $0.names = ["fw"] }, true),
      ({ $0.mac = MACAddress(bits: 0x0200_0000_0001) }, false), ({ $0.isolated = true }, false),
      ({ $0.addresses = [] }, false), ({ $0.memif = "/run/b.sock" }, false),
    ]
    for (change, isInPlace) in changes {
      let (before, record) = try attached(section())
      var (ports, request) = (before, try section())
      change(&request)
      ports.adopt([request], host: "a")
      let plan = ports.plan([index: record])
      #expect(plan.setIdentity.count == (isInPlace ? 1 : 0), "\(request)")
      #expect(plan.detach.count == (isInPlace ? 0 : 1) && plan.attach.count == plan.detach.count)
    }
  }

  @Test func aStartRemovesOnlyWhatTheFileHadAskedFor() throws {
    let (_, record) = try attached(section())
    var other = record
    other.isConfigured = false
    var ports = ConfiguredPortReconciler()
    #expect(ports.plan([index: record, PortIndex(3): other]).detach == [index])
  }

  @Test func aMemifPortHasTheSameMACAtEachStartAndAnotherOneOnEachHost() throws {
    let macs = try ["a", "a", "b"].map { host in
      var ports = ConfiguredPortReconciler()
      ports.adopt([try section()], host: host)
      return ports.plan([:]).attach.first?.valid.mac
    }
    #expect(macs[0] == macs[1] && macs[0] != macs[2] && macs[0]?.isStation == true)
  }

  @Test func aNamespaceIsWaitedForAndOtherFailuresPause() throws {
    var ports = ConfiguredPortReconciler()
    ports.adopt([try section()], host: "a")
    let port = try #require(ports.plan([:]).attach.first)
    let missing = ControlPlaneError.host(.namespaceMissing(path: "/x"))
    #expect(
      [ports.record(port, failure: missing), ports.record(port, failure: missing)] == [true, false])
    #expect(ports.plan([:]).attach == [port] && ports.problems.count == 1)
    ports.record(port, failure: .host(.socketInUse(name: "/run/a.sock")))
    #expect((0..<10).map { _ in ports.plan([:]).attach.count } == [0, 0, 0, 0, 0, 0, 0, 0, 0, 1])
    ports.adopt([], host: "a")
    #expect(ports.problems.isEmpty)
  }
}
