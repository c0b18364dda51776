// SPDX-License-Identifier: Apache-2.0

import Testing

/// Verifies that each rule reports exactly the planted violations.
@Suite struct RuleTests {
  @Test func longLinesAreFoundByCharactersNotBytes() {
    let euros = String(repeating: "\u{20AC}", count: 100)
    #expect(lines(SizeRules.columns, "a.c", "\(euros)\n\(euros)x\n") == [2])
  }

  @Test(arguments: [
    #"holder.hasPrefix("/")"#, "entry.container.utf8.count == 64", #"name == "weave:extern""#,
    #"let name = "docker \(mac)""#, "DockerName.isIdentifier(one.holder)",
  ])
  func decisionsByAnOwnersSpellingAreFound(_ line: String) {
    let text = "Owner(holder).isService\n\(line)\n"
    #expect(lines(OwnerRules.spellingsStayInOneType, "Sources/Control/A.swift", text) == [2])
    #expect(lines(OwnerRules.spellingsStayInOneType, "Sources/Shared/Inet/Owner.swift", text) == [])
  }

  @Test(arguments: [
    "case .peersFound(let peers):", "outbox.send(.presence(.forgotten(peers)))",
    "_ = presence.apply(input, at: now)", "reachable.formUnion(change.found)",
    "var goneSince: Duration?",
  ])
  func aSecondAccountOfPresenceIsFound(_ line: String) {
    let text = "presence = change.table\n\(line)\n"
    #expect(lines(PresenceRules.oneTable, "Sources/Control/A.swift", text) == [2])
  }

  @Test func fileAccessOnTheControlPlanesQueueIsFound() {
    let text = "try Files.replace(a)\nawait onThread {\n  Files.exists(a)\n}\nPrivateFile(a)\n"
    let rule: Rule = DiskRules.noThreadWaitsForADisk
    #expect(lines(rule, "Sources/Control/Mesh/MeshComponents/A.swift", text) == [1, 5])
    #expect(lines(rule, "Sources/Control/Runtime/Store/A.swift", text) == [])
  }

  @Test func sleepsDroppedErrorsAndIOOfTheReconcilerAreFound() {
    let text = "try? a()\n  // Why.\ntry? b()\nusleep(1)\nawait c()\n"
    let folder = "Sources/Control/ContainerRuntimes"
    let rule: Rule = RuntimeRules.adaptersStayThin
    #expect(lines(rule, "\(folder)/Podman/A.swift", text) == [1, 4])
    #expect(lines(rule, "\(folder)/ContainerComponents/A.swift", text) == [1, 4, 5])
  }

  @Test func largeFilesAreFound() {
    let large = RepositoryFile("Tests/Fixtures/a.pcap", "", length: 262_145)
    #expect(SizeRules.trackedLength(large).count == 1)
    #expect(SizeRules.trackedLength(RepositoryFile("a", "", length: 262_144)).isEmpty)
  }

  @Test(arguments: [
    "let x = unsafe y", "let p: UnsafeRawPointer", "x.withUnsafeBytes { _ in }",
    "final class C: @unchecked Sendable {}", "nonisolated(unsafe) var x = 1", "@unsafe init() {}",
    "var p: OpaquePointer?", "_overrideLifetime(a, borrowing: b)", "\"\\(unsafe p.pointee)\"",
  ])
  func unsafeCodeIsFound(_ line: String) {
    let text = "let a = 1\n\(line)\n"
    let rule = SafetyRules.unsafeOnlyWhereItIsNamed
    #expect(lines(rule, "Sources/Data/XDP/UMEM.swift", text) == [2])
    #expect(lines(rule, "Sources/Programs/Node/Node+Unsafe.swift", text) == [2])
    #expect(lines(rule, "Sources/Data/Dataplane/WorkerRing.swift", text) == [2])
    #expect(lines(rule, "Sources/Data/XDP/UMEM+Unsafe.swift", text) == [])
    #expect(lines(rule, "Tests/XDPTests/UMEMTests.swift", text) == [])
  }

  @Test(arguments: [
    "// unsafe", "\"unsafe\"", "x.isUnsafe", "let unsafely = 1", "init(unchecked: 1)",
    "@safe struct S {}", "func unsafeties() {}",
  ])
  func whatOnlySoundsUnsafeIsNot(_ line: String) {
    #expect(lines(SafetyRules.unsafeOnlyWhereItIsNamed, "Sources/Shared/Wire/A.swift", line) == [])
  }

  @Test(arguments: [
    "try! f()", "x as! Int", "fatalError()", "x!.y", "f()!", "a[0]!", "var x: Int!", "f(x!)",
    "\"\\(x!)\"", "x! + 1", "x?.y!",
  ])
  func forceIsFound(_ line: String) {
    let rule = SafetyRules.nothingEndsTheProcess
    #expect(lines(rule, "Sources/Shared/Wire/A.swift", "\n\(line)") == [2])
    #expect(lines(rule, "Tests/WireTests/A.swift", "\n\(line)") == [])
  }

  @Test(arguments: [
    "!x", "a != b", "a!=b", "(!x)", "[!x]", "x && !y", "\"x!\"", "// x!", "a !== b",
  ])
  func negationIsNotForce(_ line: String) {
    #expect(lines(SafetyRules.nothingEndsTheProcess, "Sources/Shared/Wire/A.swift", line) == [])
  }

  @Test(arguments: [
    "// TO-DO: x", "// TO-DO(x): y", "# TO-DO(#)", "let x = 1 // TO-DO (#12)", "// FIX-ME(#1)",
    "\"TO-DO\"",
  ])
  func openWorkWithoutNumberIsFound(_ line: String) {
    let text =
      "\n" + line.replacing("TO-DO", with: "TO" + "DO").replacing("FIX-ME", with: "FIX" + "ME")
    #expect(lines(TextRules.openWorkHasANumber, "Makefile", text) == [2])
  }

  @Test func openWorkWithNumberIsFine() {
    let text = "// TO" + "DO(#12): x\n// toDo, TO" + "DOS, x_TO" + "DO"
    #expect(lines(TextRules.openWorkHasANumber, "a.swift", text) == [])
  }

  @Test func blanksAtTheEndAndTabulatorsAreFound() {
    let rule = TextRules.noTrailingBlanksOrTabulators
    #expect(lines(rule, "a.md", "a \nb\t\nc\r\n\td\n  e\n") == [1, 2, 3, 4])
    #expect(lines(rule, "Makefile", "a:\n\tb\n\tc\td\n") == [3])
    #expect(lines(TextRules.endsWithOneNewline, "a.md", "a") == [1])
    #expect(lines(TextRules.endsWithOneNewline, "a.md", "a\n\n") == [2])
    #expect(lines(TextRules.endsWithOneNewline, "a.md", "a\n") == [])
    #expect(lines(TextRules.endsWithOneNewline, "a.md", "") == [])
  }

  @Test func pathsOfOneMachineAreFound() {
    for directory in TextRules.machineFolders {
      let text = "see \(directory)x\n\"\(directory)y\"\nx=\(directory)\n"
      #expect(lines(TextRules.noPathsOfOneMachine, "a.md", text) == [1, 2, 3])
      #expect(
        lines(TextRules.noPathsOfOneMachine, "a.md", "net\(directory)x ..\(directory)y") == [])
    }
  }

  @Test func missingLicencesAreFound() {
    let mark = "SPDX-License-Identifier: "
    let rule = TextRules.licenceComesFirst
    #expect(lines(rule, "Sources/Shared/Wire/A.swift", "import Inet\n") == [1])
    #expect(lines(rule, "Sources/Shared/Wire/A.swift", "\n// \(mark)Apache-2.0\n") == [1])
    #expect(lines(rule, "Sources/Shared/Wire/A.swift", "// \(mark)MIT\n") == [1])
    #expect(lines(rule, "Sources/Shared/Wire/A.swift", "// \(mark)Apache-2.0\n") == [])
    #expect(lines(rule, "Package.swift", "// tools\n// \(mark)Apache-2.0\n") == [])
    #expect(lines(rule, ".ci/run", "#!/bin/bash\n# \(mark)Apache-2.0\n") == [])
    #expect(lines(rule, ".ci/run", "#!/bin/bash\nset -e\n") == [1])
    #expect(lines(rule, "bpf/a.c", "// \(mark)GPL-2.0-only OR BSD-2-Clause\n") == [])
    #expect(lines(rule, "bpf/a.c", "// \(mark)Apache-2.0\n") == [1])
    #expect(lines(rule, "docs/a.md", "# A\n") == [])
    let both = "// \(mark)Apache-2.0 OR GPL-2.0-only OR BSD-2-Clause\n"
    #expect(lines(rule, "Sources/C/CPrograms/include/layout.h", both) == [])
    #expect(lines(rule, "Sources/C/CXDP/include/layout.h", both) == [1])
  }

  @Test(arguments: [
    "var a = SystemRandomNumberGenerator()", "struct Mine: RandomNumberGenerator {}",
    "Int.random(\n  in: 0..<min(a, b))", "a.shuffled()", "a.randomElement()",
    "SeededGenerator(seed: 7)", "init(seed: UInt64 = 1)", "let seed = 3", "for seed in 1...9 {}",
    "@Test(arguments: 1...4)\nfunc a(seed: UInt64) {}", "environment[\"WEFT_SEED\"]",
    "\"os.urandom(9)\"",
  ])
  func otherSourcesOfRandomnessAreFound(_ line: String) {
    let (rule, text) = (SeedRules.seedsComeFromOneFunction, "let a = 1\n\(line)\n")
    #expect(lines(rule, "Tests/WireTests/A.swift", text) == [2])
    #expect(lines(rule, "Sources/Shared/Wire/A.swift", text) == [])
  }

  @Test(arguments: [
    "SeededGenerator(seed: testSeed(7))", "Int.random(\n  in: 0..<min(a, b), using: &random)",
    "@Test(arguments: testSeeds())\nfunc a(seed: UInt64) {}", "FaultInjectionRates(seed: 7)",
    "@Test(arguments: [159])\nfunc a(regressionSeed: UInt64) {}", "// a.shuffled()",
  ])
  func seededRandomnessIsAccepted(_ text: String) {
    #expect(lines(SeedRules.seedsComeFromOneFunction, "Tests/WireTests/A.swift", text) == [])
  }

  private func lines(_ rule: Rule, _ path: String, _ text: String) -> [Int] {
    rule(RepositoryFile(path, text)).map(\.line)
  }
}
