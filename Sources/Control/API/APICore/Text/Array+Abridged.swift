// SPDX-License-Identifier: Apache-2.0

extension [String] {
  /// The first eight elements joined with commas, plus a count of the rest. Nil if empty.
  package var abridged: String? {
    let shown: ArraySlice<String> = prefix(8)
    let rest: String = count > shown.count ? " and \(count - shown.count) more" : ""
    return isEmpty ? nil : shown.joined(separator: ", ") + rest
  }
}
