// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Forwarding
import Foundation
import Inet
import SimulatedPorts
import Workloads

/// A unicast IPv4 address argument.
struct ReplayAddress: ExpressibleByArgument {
  let address: IPv4Address

  init?(argument: String) {
    guard let address = IPv4Address(argument), address.isUnicast else { return nil }
    self.address = address
  }
}

/// A VXLAN endpoint argument: `ADDRESS:VNI`.
struct VXLANEndpointArgument: ExpressibleByArgument {
  let endpoint: PcapReplaySwitch.Endpoint

  init?(argument: String) {
    let parts = argument.split(separator: ":", omittingEmptySubsequences: false)
    guard parts.count == 2, let address = IPv4Address(String(parts[0])), address.isUnicast,
      let network = UInt32(parts[1]), (1...0xFF_FFFF).contains(network)
    else { return nil }
    endpoint = PcapReplaySwitch.Endpoint(
      address: address, network: VirtualNetwork(bits: network))
  }
}

/// A fault injection argument such as `loss=1,seed=7`, with rates in percent.
struct FaultInjectionArgument: ExpressibleByArgument {
  let settings: FaultInjectionRates

  init?(argument: String) {
    var settings = FaultInjectionRates(seed: 1)
    var seen: Set<Substring> = []
    for part in argument.split(separator: ",", omittingEmptySubsequences: false) {
      let sides = part.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
      guard sides.count == 2, seen.insert(sides[0]).inserted else { return nil }
      if sides[0] == "seed" {
        guard let seed = UInt64(sides[1]) else { return nil }
        settings.seed = seed
      } else {
        guard let kind = FaultInjectionArgument.kinds[sides[0]], let percent = Double(sides[1]),
          (0...100).contains(percent)
        else { return nil }
        settings[keyPath: kind] = UInt32((percent * 10_000).rounded())
      }
    }
    self.settings = settings
  }

  private static var kinds: [Substring: WritableKeyPath<FaultInjectionRates, UInt32>] {
    [
      "loss": \.loss, "duplication": \.duplication, "reordering": \.reordering,
      "corruption": \.corruption, "truncation": \.truncation,
    ]
  }
}

/// A file's identity, for detecting different paths to the same file.
enum ResolvedFile: Hashable {
  case existing(device: UInt64, inode: UInt64)
  /// A file that does not exist yet, identified by its normalised path.
  case absent(String)

  init(_ path: String) {
    let target = URL(filePath: path).resolvingSymlinksInPath()
    let attributes = try? FileManager.default.attributesOfItem(atPath: target.path)
    if let device = (attributes?[.systemNumber] as? NSNumber)?.uint64Value,
      let inode = (attributes?[.systemFileNumber] as? NSNumber)?.uint64Value
    {
      self = .existing(device: device, inode: inode)
    } else {
      self = .absent(target.standardizedFileURL.path)
    }
  }
}

extension ReplayFiles: ExpressibleByArgument {}
