// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The hosts that have a named network, among which its subnet is divided.
package struct SubnetUsers: Equatable {
  package var hosts: [PeerName] = []
  /// Whether the cluster has chosen the subnet, so that no fixed addresses depend on one host.
  package var isChosen: Bool = false

  package init() {}
}
