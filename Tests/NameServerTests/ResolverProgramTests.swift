// SPDX-License-Identifier: Apache-2.0

import DNS
import Inet
import NameServer
import Testing

/// Common DNS lookup tools.
enum ResolverProgram: String, CaseIterable {
  case dig = "dig"
  case kdig = "kdig"
  case drill = "drill"

  /// Runs a lookup and returns the tool's output.
  func sendQuery(_ name: String, _ type: String, at address: SocketAddress) throws -> String {
    switch self {
    case .dig, .kdig:
      try run(
        rawValue, "@\(address.address)", "-p", "\(address.port)", "+time=3", name, type)
    case .drill:
      // With -a, drill retries truncated responses over TCP.
      try run(rawValue, "-a", "-p", "\(address.port)", name, "@\(address.address)", type)
    }
  }
}

@Suite struct ResolverProgramTests {
  @Test(arguments: ResolverProgram.allCases.filter { isInstalled($0.rawValue) })
  func programsGetTheirAnswers(program: ResolverProgram) throws {
    let station = try ServerFixture(servers: [200])
    let other = try MockServer(at: station.place(200)) { query, _ in
      [MockServer.answer(query).bytes()]
    }
    func sendQuery(_ name: String, _ type: String = "A") throws -> String {
      try program.sendQuery(name, type, at: station.place(1))
    }
    #expect(try sendQuery("web.weave.local").contains("10.32.0.5"))
    #expect(try sendQuery("web").contains("10.32.0.5"))
    #expect(try sendQuery("5.0.32.10.in-addr.arpa", "PTR").contains("web.weave.local."))
    #expect(try sendQuery("nobody.weave.local").contains("NXDOMAIN"))
    let big = try sendQuery("big.weave.local")
    let answers = (0..<50).filter { big.contains("10.32.1.\($0)\n") }
    #expect(answers.count == 50, "\(big)")
    #expect(try sendQuery("www.example.org").contains("192.0.2.1"))
    #expect(!other.heard.isEmpty)
  }
}
