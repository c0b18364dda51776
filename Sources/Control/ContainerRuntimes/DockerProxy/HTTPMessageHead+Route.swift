// SPDX-License-Identifier: Apache-2.0

import HTTP

extension HTTPMessageHead {
  /// The path components after Docker's API version.
  var route: [Substring] {
    var parts: ArraySlice<Substring> = target.prefix { $0 != "?" }.split(separator: "/")[...]
    if parts.first == "http:" { parts = parts.dropFirst(2) }
    return Array(parts.first?.first == "v" ? parts.dropFirst() : parts)
  }
}
