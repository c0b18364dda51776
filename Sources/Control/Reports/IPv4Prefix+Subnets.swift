// SPDX-License-Identifier: Apache-2.0

package import Inet

extension IPv4Prefix {
  /// Whether all addresses of another subnet are in this one.
  package func covers(_ other: IPv4Prefix) -> Bool {
    contains(other.network) && length <= other.length
  }
}
