// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials

extension [FileAttributeKey: Any] {
  /// An attribute that is a number.
  ///
  /// `as? Int` finds it only in a program with all of Foundation, as tests are and weftd is not.
  func number(_ key: FileAttributeKey) -> Int? { self[key].flatMap { Int("\($0)") } }
}
