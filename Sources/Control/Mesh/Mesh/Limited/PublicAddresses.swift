// SPDX-License-Identifier: Apache-2.0

import Inet

// A limited host must not make members dial or probe the machines of their own networks.

extension UnderlayAddress {
  var isPublic: Bool {
    // The shared address space of RFC 6598, which VPNs use too.
    let isShared: Bool = ipv4.map { $0.bits & 0xFFC0_0000 == 0x6440_0000 } ?? false
    return isUnicast && !isPrivate && !isShared && !isLoopback && !isAuxiliary
  }
}

extension PathCandidates {
  var withoutPrivateAddresses: PathCandidates {
    var rest: PathCandidates = self
    rest.local.removeAll { !$0.address.isPublic }
    rest.reflected.removeAll { !$0.address.isPublic }
    return rest
  }
}
