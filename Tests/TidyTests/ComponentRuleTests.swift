// SPDX-License-Identifier: Apache-2.0

import Testing

@Suite struct ComponentRuleTests {
  private static let modules = ["HostControl", "MeshControl", "ClusterControl"]
  private let controlPlane = Repository.swift.filter {
    (modules + ["ControlPlane"]).contains($0.module ?? "")
  }

  @Test func modulesOfPartsDoNotImportEachOther() {
    for file in controlPlane where file.module != "ControlPlane" {
      let others = LayerRules.imports(of: file).map(\.1).filter(Self.modules.contains)
      #expect(others.isEmpty, "\(file.path): move what both need to ControlEvents")
    }
  }

  @Test func partsKeepTheirStateAndDoNotKnowEachOther() {
    let parts = controlPlane.flatMap(ComponentRules.parts)
    #expect(parts.count > 4 && parts.contains("ForwardingController"), "\(parts)")
    expectNone(controlPlane.flatMap { ComponentRules.findings($0, allParts: parts) })
  }

  @Test func openStateAndOtherPartsAreFound() {
    let text = """
      final class Names: Component {
        private let a: Int
        private(set) var b = 0
        var c: [Int] = []
        var d: Int { 0 }
        static let e = 1
        // Tables are no matter here.
        func f() { _ = Tables() }
      }

      """
    let file = RepositoryFile("Sources/Control/Runtime/ControlPlane/Names.swift", text)
    #expect(ComponentRules.parts(in: file) == ["Names"])
    #expect(ComponentRules.types(in: file).map { $0.properties.map(\.name) } == [["a", "b", "c"]])
    let findings = ComponentRules.findings(file, allParts: ["Names", "Tables"])
    #expect(findings.map(\.line) == [3, 4, 8], "others may not even read it")
  }
}
