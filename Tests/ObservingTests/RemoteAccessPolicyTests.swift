// SPDX-License-Identifier: Apache-2.0

import APICore
import Config
import StatusAPI
import Testing

@testable import Observing

@Suite struct RemoteAccessPolicyTests {
  @Test(arguments: PeerAccess.allCases) func anOpenMeshGetsNoAnswer(access: PeerAccess) {
    let policy = RemoteAccessPolicy(access: access, isMeshAuthenticated: false)
    #expect(policy.refusal(of: API.status.metadata) != nil)
  }

  /// A longer list is a deliberate decision.
  @Test func onlyRecordingDiagnosisAndListingUseAnotherMethodThanGET() {
    let others = RemoteAccessPolicy.readRequests.filter { $0.method != .get }
    #expect(
      others.map(\.path)
        == ["/flows/recording", "/diagnosis", "/policies/test", "/discovery/containers"])
  }
}
