// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import ArgumentParser
import Glibc
import IPAMAPI
import Inet

/// The `--ipv6` flag of commands whose output scripts read as IPv4 addresses.
struct AddressFamilyOptions: ParsableArguments {
  @Flag(
    name: .customLong("ipv6"), inversion: .prefixedNo,
    help: "Also print IPv6 addresses, if the cluster has them. The default on a terminal.")
  var ipv6: Bool?

  var showsIPv6: Bool { ipv6 ?? (StandardOutput.isTerminal && !WeaveCompatibility.isUsed) }

  /// Returns the cluster's prefix if IPv6 addresses are to be printed.
  func prefix(_ daemon: DaemonSocketOptions) -> ContainerIPv6Prefix? {
    showsIPv6 ? (try? daemon.client.call(API.allocation))?.ipv6Prefix : nil
  }
}
