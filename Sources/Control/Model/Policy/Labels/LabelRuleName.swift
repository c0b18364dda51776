// SPDX-License-Identifier: Apache-2.0

/// Builds and recognises the names of the rules that labels create.
///
/// A name is a rule's only identity in verdicts, counters and flow records, so its form is fixed.
/// The live page's rules.js reads it too.
package enum LabelRuleName {
  package static func invalidLabels(of owner: String) -> String { "invalid labels of \(owner)" }

  package static func origin(_ key: NetworkLabels.Key, of owner: String) -> String {
    "label \(key.rawValue) of \(owner)"
  }

  package static func isInvalidLabels(_ rule: String) -> Bool {
    rule.hasPrefix(invalidLabels(of: ""))
  }

  package static func isDerived(_ rule: String, from key: NetworkLabels.Key) -> Bool {
    rule.firstRange(of: origin(key, of: "")) != nil
  }
}
