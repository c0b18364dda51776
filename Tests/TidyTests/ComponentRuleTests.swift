// SPDX-License-Identifier: Apache-2.0

import Testing

@Suite struct ComponentRuleTests {
  private let controlPlane = Repository.swift.filter {
    $0.module == "ControlPlane" || Self.hasComponents($0.module ?? "")
  }

  private static func hasComponents(_ module: String) -> Bool {
    module == "Replication" || module.hasSuffix("Components") && module != "Components"
  }

  /// The exceptions are for two read-only values: `ClusterView` and `AttachmentTable`.
  @Test func modulesOfComponentsDoNotImportEachOther() {
    let exceptions = [
      "PolicyComponents": ["HostComponents", "Replication"], "ServiceComponents": ["Replication"],
    ]
    for file in controlPlane where file.module != "ControlPlane" {
      let others = Set(LayerRules.imports(of: file).map(\.1).filter(Self.hasComponents))
        .subtracting(exceptions[file.module ?? ""] ?? [])
      #expect(others.isEmpty, "\(file.path): move what both need to the feature's Messages")
    }
  }

  @Test func featuresImportEachOtherInOneDirection() {
    expectNone(FeatureRules.findings(in: Repository.swift))
    let cycle = [
      RepositoryFile("Sources/Control/Host/HostAPI/A.swift", "import DNSAPI\n"),
      RepositoryFile("Sources/Control/DNS/DNSAPI/B.swift", "import HostAPI\n"),
    ]
    #expect(FeatureRules.findings(in: cycle).map(\.path) == [cycle[0].path])
  }

  @Test func partsKeepTheirStateAndDoNotKnowEachOther() {
    let parts = controlPlane.flatMap(ComponentRules.parts)
    #expect(parts.count > 4 && parts.contains("ForwardingController"), "\(parts)")
    expectNone(controlPlane.flatMap { ComponentRules.findings($0, allParts: parts) })
  }

  @Test func everyComponentIsWired() {
    let wiring = controlPlane.filter { $0.module == "ControlPlane" }.compactMap(\.text).joined()
    func findings(_ wiring: String) -> [Finding] {
      controlPlane.flatMap { ComponentRules.unwired($0, in: wiring) }
    }
    expectNone(findings(wiring))
    let omissions = [" vlans,", "health.problems", "imports.apply("]
    #expect(findings(omissions.reduce(wiring) { $0.replacing($1, with: "") }).count == 3)
  }

  @Test func handlersNeitherPollNorBypassTheWaysToChangeState() {
    expectNone(controlPlane.flatMap(ComponentRules.bypasses))
    let file = RepositoryFile("Sources/Control/DNS/Handlers/A.swift", "await Task.sleep(for: a)\n")
    #expect(ComponentRules.bypasses(file).count == 1)
  }

  @Test func onlyOneComponentChangesTheAddressesOfTheHost() {
    let files = controlPlane.filter { file in
      file.lines.contains { $0.contains("host.give(") || $0.contains("host.take(") }
    }
    #expect(files.flatMap(ComponentRules.parts) == ["HostAddressController"] && files.count == 1)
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
