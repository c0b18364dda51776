// SPDX-License-Identifier: Apache-2.0

import APICore
import Inet

package final class DiscoverySchema: SectionSchema {
  package let header = SectionHeader(
    "discovery",
    help: """
      A read-only Docker socket that lists the containers of all hosts, for a reverse proxy: \
      `discovery/docker.sock` in the directory of `api.socket`.
      """)

  package let networks: Setting<[String]> = Setting(
    "networks",
    .list("a list of up to 64 network names or subnets like [\"web\"]", atMost: 64) {
      DockerName.isName($0) || IPv4Prefix($0) != nil
        ? .good($0) : .bad("is not a network's name or subnet")
    }, default: [], reload: .always,
    help: """
      Serves the socket, with the containers that other hosts have on these Weft networks. \
      `weft discovery enable` adds further networks.
      """)

  package let group: Setting<Int?> = Setting(
    "group", .integer(0...2_147_483_647), unset: "only root",
    help: "The ID of a group that may use the socket, and so read the labels of its containers.")
}
