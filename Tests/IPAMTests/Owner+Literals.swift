// SPDX-License-Identifier: Apache-2.0

public import Inet

extension Owner: ExpressibleByStringInterpolation {
  public init(stringLiteral text: String) { self.init(text) }
}
