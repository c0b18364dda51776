// SPDX-License-Identifier: Apache-2.0

package import DNS
package import Inet

package indirect enum DNSControlRequest {
  /// The netns ID of the container behind a host interface. Sent before `Event.attached`.
  case inNamespace(Int32, behind: String)
  /// Subscribes to the addresses of these overlay DNS names.
  case namesWanted(Set<String>)
  /// Replaces the external names that each restricted container may resolve.
  case egressPolicies([IPv4Address: DNSEgressPolicy])
  /// Sets or, without an address, removes a service whose name exists only in one subnet.
  case networkService(String, in: IPv4Prefix, address: IPv4Address?, replicas: [IPv4Address])
  /// Updates the replicas of services that commands have created.
  case serviceReplicas([String: [IPv4Address]])
  /// Replaces the imported names, each with its address and prefix length in each of its networks.
  case imports([String: [IPv4Prefix]])
}
