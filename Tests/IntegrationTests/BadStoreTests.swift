// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

extension RealHosts {
  /// Starts with a store that is read-only, out of reach, lost or another one.
  @Suite struct BadStoreTests {
    /// One host whose store is on a disk of its own.
    ///
    /// Policies let only `web` reach `db`, and `other` reach nobody but `web`; none selects `web`.
    private struct Scene {
      let talk: Talk = Talk()
      let host: TestHost
      let disk: String
      let db, web, other: TestContainer
      private let usual: String

      init(_ bed: MeshBed) throws {
        host = try bed.addHost(1)
        disk = host.folder.appendingPathComponent("disk").path
        usual = bed.meshConfig(host, 1)
        try run("mkdir \(disk)")
        try host.writeConfig(usual + "\n[store]\npath = \"\(disk)/weft.db\"\n")
        try host.start()
        db = try bed.attachByItself(1, to: host, "--label", "app=db")
        web = try bed.attachByItself(2, to: host, "--label", "app=web")
        other = try bed.attachByItself(3, to: host)
        for (name, one) in [("db", db), ("web", web), ("other", other)] {
          try talk.serve(name, in: one.namespace)
        }
      }

      func applyPolicies() throws {
        let web = "[{podSelector: {matchLabels: {app: web}}}]"
        try host.apply(
          policy: "db", "podSelector: {matchLabels: {app: db}}, ingress: [{from: \(web)}]")
        try host.apply(
          policy: "out",
          "podSelector: {matchSubnets: [\(other.address)/32]}, policyTypes: [Egress],"
            + " egress: [{to: \(web)}]")
      }

      /// Kills weftd, and starts it with a store.
      func restart(with store: String) throws {
        host.kill()
        try host.writeConfig(usual + "\n[store]\npath = \"\(disk)/\(store)\"\n")
        try host.start()
      }

      /// What one container hears of another; silence is not waited for, so none may come first.
      func expect(_ answer: String, _ client: TestContainer, _ server: TestContainer) throws {
        let target = "tcp \(server.address) 80"
        guard answer == "silence" else { return try Talk.expect(answer, client.namespace, target) }
        #expect(try Talk.ask(client.namespace, target, patience: 0.3) == [answer: 1])
      }

      func expectPolicies() throws {
        try expect("db", web, db)
        try expect("web", other, web)
        try expect("silence", other, db)
        #expect(try !host.statusText().contains("stay closed"))
      }

      func expectHeld() throws {
        // The other directions are open, which also shows that frames pass.
        try expect("web", db, web)
        try expect("other", web, other)
        try expect("silence", web, db)
        try expect("silence", other, web)
        let status = try host.statusText()
        #expect(status.contains("stay closed"), "\(status)")
      }
    }

    @Test(.timeLimit(.minutes(5))) func whatWasRestrictedStaysClosedUntilItsRulesAreKnown() throws {
      try MeshBed.run(datapath: "automatic") { bed in
        let scene = try Scene(bed)
        try scene.applyPolicies()
        // Out of reach; new and empty; that one again, which has been written by then.
        for store in ["weft.db/below", "new.db", "new.db"] {
          try scene.restart(with: store)
          try scene.expectHeld()
        }
        #expect(
          try scene.host.ask(words("policy test \(scene.web.address) \(scene.db.address) 80"))
            .status == 2)
        try scene.restart(with: "weft.db")
        try scene.expectPolicies()

        // Neither labels nor policies alone open them.
        try scene.restart(with: "third.db")
        try scene.host.order("label \(scene.db.address) app=db")
        try scene.host.order("label \(scene.web.address) app=web")
        try scene.expectHeld()
        try scene.applyPolicies()
        try scene.expect("db", scene.web, scene.db)
        try scene.expect("silence", scene.other, scene.web)
        try scene.host.order("label \(scene.other.address) app=other")
        try scene.expectPolicies()
        try scene.restart(with: "third.db")
        try scene.expectPolicies()
      }
    }

    @Test(.timeLimit(.minutes(5))) func readOnlyStoreIsRead() throws {
      try MeshBed.run(datapath: "automatic") { bed in
        let scene = try Scene(bed)
        try scene.applyPolicies()
        scene.host.kill()
        // In a mount namespace that ends with it.
        let script = "mount --bind -o ro \"$0\" \"$0\" && exec \"$@\""
        let weftd = try scene.host.namespace.start([
          "unshare", "-m", "sh", "-c", script, scene.disk, try Programs.weftd, "--config",
          scene.host.configFile,
        ])
        defer { weftd.stop() }
        try weftd.expect("notice ready ")
        try scene.expectPolicies()
        #expect(try scene.host.statusText().contains("cannot be written"))
      }
    }

    @Test(.timeLimit(.minutes(5))) func whatIsNotRestrictedStaysOpen() throws {
      try MeshBed.run(datapath: "automatic") { bed in
        let scene = try Scene(bed)
        try scene.restart(with: "weft.db/below")
        try scene.expect("db", scene.other, scene.db)
        try scene.restart(with: "weft.db")
        try scene.applyPolicies()
        for name in ["db", "out"] { try scene.host.order("policy rm \(name)") }
        try eventually("the marks are gone") {
          try !scene.host.namespace.ip("link show").contains("weft-restricted")
        }
        try scene.restart(with: "new.db")
        try scene.expect("db", scene.other, scene.db)
        #expect(try !scene.host.statusText().contains("stay closed"))
      }
    }
  }
}
