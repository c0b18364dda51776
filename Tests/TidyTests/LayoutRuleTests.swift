// SPDX-License-Identifier: Apache-2.0

import Testing

/// Verifies that the module and file layout rules detect violations.
@Suite struct LayoutRuleTests {
  @Test(arguments: [
    ("Wire", "Forwarding", true), ("Forwarding", "Wire", true), ("Dataplane", "XDP", true),
    ("ControlPlane", "Dataplane", false), ("Dataplane", "ControlPlane", false),
    ("Dataplane", "Routing", false), ("Routing", "XDP", false), ("Inet", "XDP", false),
    ("ControlPlane", "HostNetwork", true), ("APIServer", "Dataplane", false),
    ("Node", "Dataplane", true), ("Node", "ControlPlane", true), ("weftd", "Node", true),
    ("ControlPlane", "APIServer", false), ("ControlPlane", "HostAPI", true),
    ("Node", "Laboratory", false), ("Wire", "Glibc", true), ("XDP", "CXDP", true),
  ])
  func importsAreJudgedByLayerAndSide(_ module: String, _ other: String, _ isAllowed: Bool) {
    let file = RepositoryFile("Sources/Any/\(module)/A.swift", "\npackage import \(other)\n")
    let found = LayerRules.importsGoDownwards(file)
    #expect(found.isEmpty == isAllowed, "\(found)")
    #expect(found.allSatisfy { $0.line == 2 })
  }

  @Test(arguments: [
    ("C/CXDP", true), ("Shared/Wire", true), ("Data/XDP", true), ("Control/Mesh/Gob", true),
    ("Programs/Node", true), ("Programs/weft", true), ("Shared/CXDP", false),
    ("Data/Routing", false), ("Control/API/Node", false), ("Wire", false), ("Data/Gadget", false),
    ("Control/Mesh", false), ("Programs/pktbench", false),
  ])
  func modulesInTheWrongFolderAreFound(_ directory: String, _ isRight: Bool) {
    let file = RepositoryFile("Sources/\(directory)/A.swift", "")
    #expect(LayerRules.modulesLieWithTheirPlane(file).isEmpty == isRight)
  }

  @Test func brokenLinksAreFound() {
    let page = """
      # The `weft` page: all?
      [a](#the-weft-page-all) [b](../README.md#top) [c](../docs/) [d](https://example.org/x#y)
      [e](#gone)
      [f](gone.md)
      [g](../README.md#not-a-heading)
      """
    let top = RepositoryFile("README.md", "# Top\n```\n# not a heading\n```\n")
    let found = LinkRules.brokenLinks([top, RepositoryFile("docs/a.md", page)])
    #expect(found.map(\.line) == [3, 4, 5])
  }

  @Test func strangeModulesAreFound() {
    let file = RepositoryFile("Sources/Data/Gadget/Gadget.swift", "")
    #expect(LayerRules.importsGoDownwards(file).count == 1)
  }

  @Test(arguments: [
    ("import Foundation", "XDP", false), ("import FoundationEssentials", "Dataplane", false),
    ("import Foundation", "HostNetwork", true), ("import Logging", "Tables", false),
    ("internal import Logging", "Dataplane", true), ("import XCTest", "Node", false),
    ("// import Foundation", "XDP", true), ("import struct Foundation.Data", "Wire", false),
    ("@preconcurrency public import Foundation", "Wire", false),
  ])
  func librariesAreJudgedByLayer(_ line: String, _ module: String, _ isAllowed: Bool) {
    let file = RepositoryFile("Sources/Any/\(module)/A.swift", line)
    #expect(LayerRules.librariesStayAbove(file).isEmpty == isAllowed)
  }

  @Test(arguments: [
    ("HostAPI", "ControlPlane", false), ("APIClient", "NIOCore", false),
    ("weft", "Foundation", false), ("Inet", "Wire", false), ("weft", "APIClient", true),
    ("APIClient", "FoundationEssentials", true), ("weftd", "Foundation", true),
  ])
  func whatMakesWeftLargeIsFound(_ module: String, _ other: String, _ isAllowed: Bool) {
    let file = RepositoryFile("Sources/Any/\(module)/A.swift", "import \(other)\n")
    #expect(LayerRules.clientStaysSmall(file).isEmpty == isAllowed)
  }

  @Test func waitingInLowLayersIsFound() {
    let text = "func f() async {}\nactor A {}\nlet x = await y\nlet actors = 1 // await\n"
    let low = RepositoryFile("Sources/Data/Dataplane/A.swift", text)
    #expect(LayerRules.lowLayersNeverWait(low).map(\.line) == [1, 2, 3])
    let high = RepositoryFile("Sources/Programs/Node/A.swift", text)
    #expect(LayerRules.lowLayersNeverWait(high).isEmpty)
  }

  @Test func dependenciesAreReadFromThePackage() {
    let text = """
      module("Inet"),
      module(
        "Wire", ["Inet", other],
      ),
      program("weftd", ["Node"]),
      """
    let found = LayerRules.declaredDependencies(RepositoryFile("Package.swift", text))
    #expect(found.map(\.module) == ["Inet", "Wire", "weftd"])
    #expect(found.map(\.line) == [1, 2, 5])
    #expect(found.map(\.dependencies) == [[], ["Inet"], ["Node"]])
  }

  @Test func modulesWithoutOpeningAreFound() {
    let licence = "// SPDX-License-Identifier: Apache-2.0\n"
    let paragraph = String(repeating: "// What this module is for, in words.\n", count: 4)
    let files = [
      RepositoryFile("Sources/Shared/Wire/Wire.swift", licence + "\n" + paragraph),
      RepositoryFile(
        "Sources/Programs/weftd/Weftd.swift", licence + "\nimport Node\n\n" + paragraph),
      RepositoryFile("Sources/C/CXDP/include/CXDP.h", licence + "#pragma once\n" + paragraph),
      RepositoryFile(
        "Sources/C/CLinux/include/CLinux.h", licence + "#pragma once\n#include \"a.h\"\n"),
      RepositoryFile("Sources/Shared/Inet/Inet.swift", licence + "\n// Addresses.\n"),
      RepositoryFile("Sources/Data/XDP/XDP.swift", licence + "struct S {}\n" + paragraph),
      RepositoryFile("Sources/Shared/Tables/A.swift", licence + paragraph),
    ]
    #expect(
      LayoutRules.modulesWithoutOpening(files).map(\.path) == [
        "Sources/C/CLinux/include/CLinux.h", "Sources/Shared/Inet/Inet.swift",
        "Sources/Shared/Tables/Tables.swift",
        "Sources/Data/XDP/XDP.swift",
      ])
  }

  @Test func wrongModesAreFound() {
    let rule = LayoutRules.scriptsAreExecutable
    #expect(rule(RepositoryFile(".ci/run", "#!/bin/bash\n")).count == 1)
    #expect(rule(RepositoryFile(".ci/run", "#!/bin/bash\n", isExecutable: true)).isEmpty)
    #expect(rule(RepositoryFile("README.md", "# A\n", isExecutable: true)).count == 1)
    #expect(rule(RepositoryFile("README.md", "# A\n")).isEmpty)
  }

  @Test func builtFilesAreFound() {
    let tracked = [".build/debug.yaml", "a/.build-asan/x", "Package.resolved", "Sources/a.swift"]
    #expect(LayoutRules.builtFiles(tracked).map(\.path) == Array(tracked.prefix(3)))
  }
}
