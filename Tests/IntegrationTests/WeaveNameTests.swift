// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

extension RealHosts {
  /// DNS interoperability with a real Weave router.
  @Suite(.enabled(if: WeaveRouter.program != nil, WeaveRouter.absence))
  struct WeaveNameTests {
    /// Resolves `name` with the router's DNS server.
    private func sendQuery(_ router: WeaveRouter, _ name: String) throws -> String {
      try router.namespace.run("dig +short +time=3 @127.0.0.1 \(name)")
    }

    @Test(.timeLimit(.minutes(5))) func bothAnswerEachOthersNames() throws {
      try MeshBed.run { bed in
        let (host, router) = (try bed.addHost(1, peers: [2]), try bed.addRouter(2))
        try router.start()
        try host.start()
        try host.waitUntilConnected(2)
        try router.waitUntilConnected(1)
        _ = try router.sendQuery("PUT", "/name/r1/10.32.0.9?fqdn=theirs.weave.local")
        #expect(try host.sendQuery(["dns-add", "10.32.0.8", "-h", "ours"]).status == 0)
        try eventually("each knows the other's name", within: .seconds(10)) {
          try host.sendQuery(["dns-lookup", "theirs"]).output == "10.32.0.9\n"
            && sendQuery(router, "ours.weave.local") == "10.32.0.8\n"
        }
        #expect(try host.sendQuery(["status", "dns"]).output.contains("theirs"))
        try forget(host, router)
      }
    }

    /// Checks that deletions propagate both ways and that stale gossip cannot restore a record
    /// after a restart.
    private func forget(_ host: TestHost, _ router: WeaveRouter) throws {
      _ = try router.sendQuery("DELETE", "/name/r1")
      try eventually("their name is gone", within: .seconds(10)) {
        try host.sendQuery(["dns-lookup", "theirs"]).output == ""
      }
      let container = try TestContainer(3)
      defer { container.namespace.delete() }
      #expect(
        try host.sendQuery(["attach", "--netns", container.namespace.path, "--name", "late"]).status
          == 0)
      try eventually("the router knows it", within: .seconds(10)) {
        try sendQuery(router, "late.weave.local") != ""
      }
      host.kill()
      container.namespace.delete()
      try host.start()
      try host.waitUntilConnected(2)
      try eventually("the router has heard that it is gone", within: .seconds(20)) {
        try sendQuery(router, "late.weave.local") == ""
          && sendQuery(router, "ours.weave.local") != ""
      }
      #expect(try host.sendQuery(["dns-lookup", "late"]).output == "")
    }
  }
}
