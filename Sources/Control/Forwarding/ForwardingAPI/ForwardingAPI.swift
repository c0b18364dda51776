// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
@_exported public import APICore

// The reports and text of the data plane: learned MAC addresses, ports, workers with their frame
// accounting, the memory budget, conntrack and the kernel fast path.

extension API {
  package static let listMACs = APIRequest<Void, [MACReport]>(
    .get, "/status/macs", input: .empty, output: .json, traits: [.readOnly],
    summary: "Lists the learned MAC addresses, as `weft status macs --json` does.")

  package static let listGroups = APIRequest<Void, MulticastReport>(
    .get, "/status/groups", input: .empty, output: .json, traits: [.readOnly],
    summary:
      "Lists the multicast `groups` with their `listeners`, and those that get every group as "
      + "`unfiltered`, with a `reason`. Each is a local `port` with its `address`, or a `peer`.")
}
