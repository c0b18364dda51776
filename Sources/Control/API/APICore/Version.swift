// SPDX-License-Identifier: Apache-2.0

/// Weft's release version.
package enum Version {
  /// `major.minor.patch`.
  package static let text = "0.8.0"

  /// Marks a program whose control plane is not optimised. Packaging and benchmarks look for it.
  package static let quickBuildSuffix: String = " (quick build)"

  /// The version for `--version` and for benchmark results.
  package static var withBuildKind: String {
    #if WEFT_QUICK_BUILD || DEBUG
    text + quickBuildSuffix
    #else
    text
    #endif
  }
}
