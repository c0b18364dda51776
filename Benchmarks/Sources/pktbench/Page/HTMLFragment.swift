// SPDX-License-Identifier: Apache-2.0

import Foundation

/// HTML that escapes interpolated strings, since results may come from untrusted files.
struct HTMLFragment: ExpressibleByStringInterpolation {
  struct StringInterpolation: StringInterpolationProtocol {
    fileprivate var source: String = ""

    init(literalCapacity: Int, interpolationCount: Int) {}

    mutating func appendLiteral(_ literal: String) { source += literal }

    mutating func appendInterpolation(_ text: String) {
      for scalar in text.unicodeScalars {
        if "<>&\"'".unicodeScalars.contains(scalar) || scalar.value < 32 {
          source += "&#\(scalar.value);"
        } else {
          source.unicodeScalars.append(scalar)
        }
      }
    }

    /// Formats a coordinate or length to one decimal place.
    mutating func appendInterpolation(_ number: Double) {
      source += String(format: "%.1f", number.isFinite ? number : 0)
    }

    mutating func appendInterpolation(markup: HTMLFragment) { source += markup.source }

    mutating func appendInterpolation(markup pieces: [HTMLFragment]) {
      source += pieces.map(\.source).joined(separator: "\n")
    }
  }

  let source: String

  init(stringLiteral source: String) { self.source = source }
  init(stringInterpolation: StringInterpolation) { source = stringInterpolation.source }
}
