// SPDX-License-Identifier: Apache-2.0

import Foundation

enum SeedRules {
  /// The function that gives out seeds, these rules, and the fuzz targets, whose result must depend
  /// on their input alone.
  private static let exempt = ["Tests/TestSupport/", "Tests/TidyTests/", "Tests/Fuzz/FuzzTargets/"]

  /// Their `seed` is a setting of the product, which a test chooses like any other.
  private static let settings = [
    "FaultInjectionRates", "DNSResponder", "PagedTableWriter", "makeTable",
  ]

  /// Patterns of code, and what to do about each.
  private static let mistakes: [(pattern: String, advice: String)] = [
    (
      #"SystemRandomNumberGenerator|(struct|class) (?!LoadedGenerator)\w+: RandomNumberGenerator"#,
      "use SeededGenerator(seed: testSeed())"
    ),
    (
      #"\.(random|randomElement|shuffled?)\(([^()&]|\([^()&]*\))*\)"#,
      "draw from a SeededGenerator with using:, or make a name from uniqueNumber()"
    ),
    (
      #"\b(?!\#(settings.joined(separator: "|")))\w+\(seed: \d|[ (]seed(: UInt64)? = \d"#,
      "replace the constant by testSeed(), or pass it as an argument named regressionSeed"
    ),
    (
      #"for seed(: UInt64)? in [\d\[]|@Test\(((?!testSeed|fixedSeeds)[^{])*[ (]seed: UInt64"#,
      "take the seeds from testSeeds(), or name the argument regressionSeed"
    ),
  ]

  /// Also applies to string literals, which hold the names of variables and Python scripts.
  private static let otherSource = #""WEFT_\w*SEED"|os\.urandom"#

  static let seedsComeFromOneFunction: Rule = { file in
    guard file.isTest, !exempt.contains(where: { file.path.hasPrefix($0) }), let text = file.text
    else { return [] }
    let code = String(decoding: SwiftCode(text).bytes, as: UTF8.self)
    return mistakes.flatMap { findings(of: $0.pattern, in: code, file, $0.advice) }
      + findings(of: otherSource, in: text, file, "take the seed from testSeed()")
  }

  static func findings(
    of pattern: String, in text: String, _ file: RepositoryFile, _ advice: String
  ) -> [Finding] {
    guard let expression = try? NSRegularExpression(pattern: pattern) else {
      return [Finding(path: file.path, line: 0, advice: "correct the pattern \(pattern)")]
    }
    let whole = NSRange(location: 0, length: text.utf16.count)
    return expression.matches(in: text, range: whole).map { match in
      let line = 1 + text.utf16.prefix(match.range.location).count { $0 == 0x0A }
      return Finding(path: file.path, line: line, advice: advice)
    }
  }
}
