// SPDX-License-Identifier: Apache-2.0

import APICore
import Forwarding
import Testing

@testable import Components
@testable import ControlPlane

@Suite struct ControlPlaneErrorSuite {
  @Test(arguments: [
    ControlPlaneError.underlayUnfit("eth9 is a bridge"), .notAttached("eth9"),
    .alreadyAttached("eth9 is there"),
    .engine(EngineFailure("eth9 refused")),
  ])
  func sentenceNamesWhatItIsAbout(error: ControlPlaneError) {
    #expect(error.description.contains("eth9"))
    #expect(!error.description.contains("\n"))
  }

  @Test func aRefusalKeepsItsCodeAndIsAConflict() {
    let error = ControlPlaneError.refused(.portTaken, "taken").serviceError
    #expect(error == ServiceError(.conflict, "taken", code: .portTaken))
    #expect(ControlPlaneError.noMesh.serviceError.code == .featureDisabled)
  }
}
