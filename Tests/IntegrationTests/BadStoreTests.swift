// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

extension RealHosts {
  /// Startup with a read-only, inaccessible, missing or replaced store.
  @Suite struct BadStoreTests {
    /// One host with three containers and its store in a separate directory.
    ///
    /// Policies allow ingress to `db` only from `web`, and egress from `other` only to `web`. No
    /// policy selects `web`.
    private struct Scene {
      let talk = TestServers()
      let host: TestHost
      let disk: String
      let db, web, other: TestContainer
      private let usual: String

      init(_ bed: MeshBed) throws {
        host = try bed.addHost(1)
        disk = host.directory.appendingPathComponent("disk").path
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

      /// Moves the store to a 2 MiB tmpfs, which `body` may fill or remount read-only.
      func onSmallDisk(_ body: () throws -> Void) throws {
        host.kill()
        try run("mv \(disk) \(disk).old")
        try run("mkdir \(disk)")
        try run("mount -t tmpfs -o size=2m none \(disk)")
        defer { _ = try? run("umount -l \(disk)") }
        try run("cp -a \(disk).old/. \(disk)")
        try host.start()
        try body()
      }

      func fill() throws {
        _ = try attempt(words("dd if=/dev/zero of=\(disk)/fill bs=4k count=1024"))
      }

      /// Kills weftd and restarts it with the given store file.
      func restart(with store: String) throws {
        host.kill()
        try host.writeConfig(usual + "\n[store]\npath = \"\(disk)/\(store)\"\n")
        try host.start()
      }

      /// Expects `answer` from the server. "silence" is a counted refusal of the first attempt.
      func expect(_ answer: String, _ client: TestContainer, _ server: TestContainer) throws {
        let target = "tcp \(server.address) 80"
        guard answer == "silence" else {
          return try TestServers.expect(answer, client.namespace, target)
        }
        try host.expectDrop("policyRefused") {
          try TestServers.sendQuery(client.namespace, target, timeout: 0.3) == [answer: 1]
        }
      }

      func expectPolicies() throws {
        try expect("db", web, db)
        try expect("web", other, web)
        try expect("silence", other, db)
        #expect(try !host.statusText().contains("stay blocked"))
      }

      func expectHeld() throws {
        // Unrestricted directions stay open, which also proves that forwarding works.
        try expect("web", db, web)
        try expect("other", web, other)
        try expect("silence", web, db)
        try expect("silence", other, web)
        let status = try host.statusText()
        #expect(status.contains("stay blocked"), "\(status)")
      }
    }

    @Test(.timeLimit(.minutes(5))) func whatWasRestrictedStaysClosedUntilItsRulesAreKnown() throws {
      try MeshBed.run(datapath: "automatic") { bed in
        let scene = try Scene(bed)
        try scene.applyPolicies()
        // An inaccessible store, a new empty store, then that store after it has been written.
        for store in ["weft.db/below", "new.db", "new.db"] {
          try scene.restart(with: store)
          try scene.expectHeld()
        }
        #expect(
          try scene.host.sendQuery(words("policy test \(scene.web.address) \(scene.db.address) 80"))
            .status == 2)
        try scene.restart(with: "weft.db")
        try scene.expectPolicies()

        // Container labels are recovered from the kernel.
        try scene.restart(with: "third.db")
        try scene.expectHeld()
        try scene.applyPolicies()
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
        // Use a private mount namespace that disappears with the process.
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

    @Test(.timeLimit(.minutes(5))) func whatAFullDiskRefusesHoldsAndIsStoredLater() throws {
      try MeshBed.run(datapath: "automatic") { bed in
        let scene = try Scene(bed)
        let (host, closed) = (scene.host, "podSelector: {matchLabels: {app: db}}")
        try scene.onSmallDisk {
          try scene.applyPolicies()
          try scene.fill()
          #expect(throws: (any Error).self) { try host.apply(policy: "db", closed) }
          try scene.expect("silence", scene.web, scene.db)
          #expect(try host.statusText().contains("changes are not stored"))
          // The stale stored policy would allow this connection.
          try scene.restart(with: "weft.db")
          try scene.expectHeld()
          #expect(throws: (any Error).self) { try host.apply(policy: "db", closed) }
          try run("rm \(scene.disk)/fill")
          try eventually("it is stored") {
            try !host.statusText().contains("not stored")
              && !host.namespace.ip("link show").contains("weft-unsaved")
          }
          try scene.restart(with: "weft.db")
          try scene.expect("web", scene.other, scene.web)
          try scene.expect("silence", scene.web, scene.db)
        }
      }
    }

    @Test(.timeLimit(.minutes(5))) func withoutAPolicyNoPingIsLostOnceWeftdIsReady() throws {
      try MeshBed.run(datapath: "automatic") { bed in
        let scene = try Scene(bed)
        func restart(after mishap: () throws -> Void) throws {
          scene.host.kill()
          try mishap()
          try scene.host.start()
          let report = try scene.other.namespace.run("ping -nq -c 50 -i 0.004 \(scene.db.address)")
          #expect(report.contains("50 packets transmitted, 50 received"), "\(report)")
        }
        try scene.onSmallDisk {
          try restart { try run("mount -o remount,ro \(scene.disk)") }
          try run("mount -o remount,rw \(scene.disk)")
          // weftd has a copy of the mount, with flags of its own.
          let weftd = try #require(scene.host.weftd)
          try run("nsenter -t \(weftd.id) -m mount -o remount,bind,rw \(scene.disk)")
          try eventually("it is written again") {
            try !scene.host.statusText().contains("not stored")
          }
          try restart { try scene.fill() }
          // A missing store on a full disk, then on a disk with free space.
          try restart {
            try run("find \(scene.disk) -type f -delete")
            try scene.fill()
          }
          try restart { try run("find \(scene.disk) -type f -delete") }
        }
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
        #expect(try !scene.host.statusText().contains("stay blocked"))
      }
    }
  }
}
