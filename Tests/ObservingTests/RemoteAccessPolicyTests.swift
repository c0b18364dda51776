// SPDX-License-Identifier: Apache-2.0

import APICore
import Config
import ContainerRuntimeAPI
import Foundation
import Inet
import Queries
import StatusAPI
import Testing

@testable import Observing

@Suite struct RemoteAccessPolicyTests {
  @Test(arguments: PeerAccess.allCases) func anOpenMeshGetsNoAnswer(access: PeerAccess) {
    let policy = RemoteAccessPolicy(access: access, isMeshAuthenticated: false)
    #expect(policy.refusal(of: API.status.metadata) != nil)
  }

  /// A longer list is a deliberate decision.
  @Test func aLimitedHostGetsOnlyTheListOfItsOwnNetworks() throws {
    let (vps, granted) = (PeerName(bits: 9), ["web@10.40.0.0/24"])
    let asked = ContainerListRequest(networks: ["db"], version: "7", watcher: PeerName(bits: 1))
    let (path, body) = (API.listContainers.metadata.path, Array(try JSONCoding.compact(asked)))
    let request = RemoteRequest(method: "POST", target: path, body: body)
    let confined = try #require(request.confined(to: granted, of: vps))
    let served = try JSONCoding.decode(ContainerListRequest.self, from: Data(confined.body))
    #expect(served.networks == granted && served.watcher == vps && served.version == "7")
    #expect(request.confined(to: [], of: vps) == nil)
    #expect(RemoteRequest(method: "POST", target: path).confined(to: granted, of: vps) == nil)
    for target in RemoteAccessPolicy.readRequests.map(\.path) + ["\(path)?networks=db"] {
      for method in ["GET", "POST"] where (method, target) != ("POST", path) {
        let other = RemoteRequest(method: method, target: target, body: body)
        #expect(other.confined(to: granted, of: vps) == nil)
      }
    }
  }

  @Test func onlyRecordingDiagnosisAndListingUseAnotherMethodThanGET() {
    let others = RemoteAccessPolicy.readRequests.filter { $0.method != .get }
    #expect(
      others.map(\.path)
        == ["/flows/recording", "/diagnosis", "/policies/test", "/discovery/containers"])
  }
}
