// SPDX-License-Identifier: Apache-2.0

/// Weft's release version.
package enum Version {
  /// `major.minor.patch`.
  package static let text = "0.5.0"
}
