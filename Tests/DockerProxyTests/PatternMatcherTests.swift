// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Discovery

// Tests/Clients/discovery compares the syntax with Docker's.
@Suite struct PatternMatcherTests {
  @Test(arguments: ["(a*)*b", "(a|aa)+b", "((.*)*)*b", "(|a)*b"])
  func nestedRepetitionsTakeLinearTime(pattern: String) throws {
    var matcher = try PatternMatcher([pattern], stepCountMax: 20_000)
    let text = String(repeating: "a", count: 255)
    let results = [try matcher.matches(text), try matcher.matches(text + "b")]
    #expect(results == [false, true])
  }

  @Test func allSearchesShareOneLimit() {
    #expect(throws: DockerRefusal.self) {
      var matcher = try PatternMatcher(["x"], stepCountMax: 1000)
      for _ in 1...1000 { _ = try matcher.matches("web") }
    }
  }

  @Test(arguments: ["(((){999}){999}){999}", String(repeating: "(", count: 9000), "\\pL"])
  func anExpressionBeyondTheLimitsIsRefused(pattern: String) {
    #expect(throws: DockerRefusal.self) { try PatternMatcher([pattern]) }
  }

  @Test(arguments: ["*", "(", "[w", "\\", "w{99999999999999999999}", "\\x{FFFFFFFF}", "[z-a]"])
  func anInvalidExpressionMatchesOnlyItself(pattern: String) throws {
    var matcher = try PatternMatcher([pattern])
    let results = [try matcher.matches("web"), try matcher.matches(pattern)]
    #expect(results == [false, true])
  }
}
