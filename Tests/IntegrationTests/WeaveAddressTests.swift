// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

extension RealHosts {
  /// IPAM interoperability with a real Weave router.
  @Suite(.enabled(if: WeaveRouter.program != nil, WeaveRouter.absence))
  struct WeaveAddressTests {
    /// Runs a test with host 1 and router 2 sharing the allocation range.
    private func run(_ test: (TestHost, WeaveRouter) throws -> Void) throws {
      try MeshBed.run { bed in
        let (host, router) = (try bed.addHost(1, peers: [2]), try bed.addRouter(2))
        try router.start()
        try host.start()
        try host.waitUntilConnected(2)
        try router.waitUntilConnected(1)
        try test(host, router)
      }
    }

    private func address(_ answer: String) throws -> String {
      let text = try #require(answer.split(separator: " ").last)
      return String(try #require(text.split(separator: "/").first))
    }

    @Test(.timeLimit(.minutes(5))) func bothGiveOutAddressesOfOneRing() throws {
      try run { host, router in
        var all: [String] = []
        for number in 0..<10 {
          all.append(try address(router.sendQuery("POST", "/ip/r\(number)")))
          all.append(try address(host.call("POST", "/ip/h\(number)")))
        }
        #expect(Set(all).count == 20, "\(all)")
        let shares = try host.sendQuery(["status", "ipam"]).output
        #expect(shares.contains("weave2") && shares.contains("50.0%"), "\(shares)")
        #expect(try router.sendQuery("GET", "/status/ipam").contains("host1"))
      }
    }

    @Test(.timeLimit(.minutes(5))) func claimsAreHonouredBothWays() throws {
      try run { host, router in
        let theirs = try address(router.sendQuery("POST", "/ip/r"))
        let ours = try address(host.call("POST", "/ip/h"))
        #expect(try host.call("PUT", "/ip/x/\(theirs)/12").hasPrefix("400"))
        #expect(throws: (any Error).self) { try router.sendQuery("PUT", "/ip/x/\(ours)/12") }
        // Claiming a free address transfers its ownership.
        let (low, high) = ("10.32.200.7", "10.47.200.7")
        for free in [low, high] {
          #expect(try host.call("PUT", "/ip/x\(free)/\(free)/12").hasPrefix("204"))
          #expect(throws: (any Error).self) { try router.sendQuery("PUT", "/ip/y/\(free)/12") }
        }
        for free in ["10.32.201.7", "10.47.201.7"] {
          _ = try router.sendQuery("PUT", "/ip/x\(free)/\(free)/12")
          #expect(try host.call("PUT", "/ip/y/\(free)/12").hasPrefix("400"))
        }
      }
    }

    @Test(.timeLimit(.minutes(5))) func seedsAndObserversMix() throws {
      try MeshBed.run { bed in
        let seed = [1, 2].map(MeshBed.name)
        let list = seed.map { "\"\($0)\"" }.joined(separator: ", ")
        let host = try bed.addHost(1, peers: [2], mesh: "[ipam]\nseed = [\(list)]")
        let observer = try bed.addHost(3, peers: [1], mesh: "[ipam]\nobserver = true")
        let router = try bed.addRouter(
          2, ["--ipalloc-init=seed=\(seed.joined(separator: ","))"])
        try router.start()
        for host in bed.hosts { try host.start() }
        try observer.waitUntilConnected(1, 2)
        let all = [
          try address(observer.call("POST", "/ip/o")),
          try address(router.sendQuery("POST", "/ip/r")),
          try address(host.call("POST", "/ip/h")),
        ]
        #expect(Set(all).count == 3, "\(all)")
      }
    }

    @Test(.timeLimit(.minutes(5))) func spaceIsGivenAwayAndAllOfItAtAReset() throws {
      try run { host, router in
        // One subnet in each half of the range, so that each side must request space.
        for subnet in ["10.33.0.0/24", "10.46.0.0/24"] {
          let (one, other) = (
            try address(host.call("POST", "/ip/h/\(subnet)")),
            try address(router.sendQuery("POST", "/ip/r/\(subnet)"))
          )
          #expect(one != other && one.hasPrefix(String(subnet.prefix(6))))
        }
        #expect(try host.call("DELETE", "/ip/h").hasPrefix("204"))
        #expect(try host.sendQuery(["reset"]).status == 0)
        try eventually("the router owns everything", within: .seconds(10)) {
          try router.sendQuery("GET", "/status/ipam").contains("(100.0% of total)")
        }
        #expect(
          try address(router.sendQuery("POST", "/ip/later/10.33.0.0/24")).hasPrefix("10.33.0."))
      }
    }
  }
}
