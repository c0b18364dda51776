// SPDX-License-Identifier: Apache-2.0

import Testing

/// Runs each lint rule over the whole repository. `RuleTests` and related suites verify that the
/// rules can fail.
@Suite struct HouseRuleTests {
  @Test func repositoryIsFound() {
    #expect(Repository.files.contains { $0.path == "Package.swift" })
    #expect(Repository.swift.count > 20)
  }

  @Test func linesFitInOneHundredColumns() {
    // Queries in JSON strings cannot be wrapped.
    let files = Repository.ownText.filter { $0.path != "configs/grafana.json" }
    expectTidy(
      files.filter { $0.suffix != "md" && !$0.folders.contains("Fixtures") }, SizeRules.columns)
  }

  @Test func unsafeCodeIsInFilesNamedForIt() {
    expectTidy(Repository.swift, SafetyRules.unsafeOnlyWhereItIsNamed)
  }

  @Test func nothingInSourcesEndsTheProcessByForce() {
    expectTidy(Repository.swift, SafetyRules.nothingEndsTheProcess)
  }

  @Test func importsGoDownwardsAndNeverBetweenThePlanes() {
    expectTidy(Repository.swift.filter { $0.module != nil }, LayerRules.importsGoDownwards)
  }

  @Test func modulesLieInTheFolderOfTheirPlane() {
    expectTidy(Repository.files, LayerRules.modulesLieWithTheirPlane)
  }

  @Test func packageDeclaresDependenciesDownwards() throws {
    let package = try #require(Repository.files.first { $0.path == "Package.swift" })
    let declared = LayerRules.declaredDependencies(package)
    #expect(declared.contains { $0.module == "Dataplane" && $0.dependencies.contains("XDP") })
    for (line, module, dependencies) in declared where LayerRules.places[module] != nil {
      expectNone(
        dependencies.compactMap { other in
          LayerRules.rejectionReason(module, imports: other).map {
            Finding(path: package.path, line: line, advice: $0)
          }
        })
    }
  }

  @Test func weftIsMadeOfLittle() throws {
    expectTidy(Repository.swift, LayerRules.clientStaysSmall)
    let package = try #require(Repository.files.first { $0.path == "Package.swift" })
    let parts = LayerRules.declaredDependencies(package).filter {
      LayerRules.partsOfClient.contains($0.module)
    }
    #expect(Set(parts.map(\.module)) == LayerRules.partsOfClient)
    #expect(
      parts.allSatisfy {
        LayerRules.partsOfClient.union(["CLinux", "CYAML"]).isSuperset(of: $0.dependencies)
      }
    )
  }

  @Test func foundationAndLoggingStayInUpperLayers() {
    expectTidy(Repository.swift, LayerRules.librariesStayAbove)
  }

  @Test func lowLayersNeverWait() {
    expectTidy(Repository.swift, LayerRules.lowLayersNeverWait)
  }

  @Test func testsTakeTheirSeedsFromOneFunction() {
    expectTidy(Repository.swift, SeedRules.seedsComeFromOneFunction)
  }

  @Test func onlyOwnerKnowsHowOwnersAreSpelled() {
    expectTidy(Repository.swift, OwnerRules.spellingsStayInOneType)
  }

  @Test func oneTableKnowsWhichHostsAreThere() {
    expectTidy(Repository.swift, PresenceRules.oneTable)
  }

  @Test func theControlPlaneWaitsForNoDisk() {
    expectTidy(Repository.swift, DiskRules.noThreadWaitsForADisk)
  }

  @Test func theAdaptersOfRuntimesNeitherSleepNorHideErrors() {
    expectTidy(Repository.swift, RuntimeRules.adaptersStayThin)
  }

  @Test func openWorkNamesItsIssue() {
    expectTidy(Repository.ownText, TextRules.openWorkHasANumber)
  }

  @Test func linesHaveNoTrailingBlanksAndNoTabulators() {
    expectTidy(
      Repository.ownText.filter { !$0.folders.contains("Fixtures") },
      TextRules.noTrailingBlanksOrTabulators)
  }

  @Test func linksBetweenPagesLeadSomewhere() {
    expectNone(LinkRules.brokenLinks(Repository.files))
  }

  @Test func filesEndWithOneNewline() {
    expectTidy(
      Repository.ownText.filter { !$0.folders.contains("Fixtures") }, TextRules.endsWithOneNewline)
  }

  @Test func noFileNamesAFolderOfOneMachine() {
    expectTidy(Repository.ownText, TextRules.noPathsOfOneMachine)
  }

  @Test func filesBeginWithTheirLicence() {
    expectTidy(Repository.ownText, TextRules.licenceComesFirst)
  }

  @Test func everyModuleOpensWithAParagraph() {
    expectNone(LayoutRules.modulesWithoutOpening(Repository.files))
  }

  @Test func scriptsAndOnlyScriptsAreExecutable() {
    expectTidy(Repository.files, LayoutRules.scriptsAreExecutable)
  }

  @Test func noTypeOfTheMeshIsExtendedInMoreThanTenFiles() {
    var counts: [Substring: Int] = [:]
    for file in Repository.ownText where file.path.hasPrefix("Sources/Control/Mesh/") {
      let heads = file.lines.filter { $0.hasPrefix("extension ") }
      for name in Set(heads.map { $0.split { " :".contains($0) }[1] }) {
        counts[name, default: 0] += 1
      }
    }
    let spread = counts.filter { $0.value > 10 }
    #expect(!counts.isEmpty && spread.isEmpty, "move some of their state into a type of its own")
  }

  @Test func noFileIsLargeWithoutAReason() {
    expectTidy(Repository.files, SizeRules.trackedLength)
    for (path, reason) in SizeRules.largeFiles {
      #expect(Repository.files.contains { $0.path == path }, "\(path) (\(reason)) is gone")
    }
  }

  @Test func gitTracksNothingThatABuildLeaves() {
    expectNone(LayoutRules.builtFiles(Repository.tracked() ?? []))
  }
}
