// SPDX-License-Identifier: Apache-2.0

import APICore
import FoundationEssentials

/// A CNI network configuration list.
struct CNIList: Equatable {
  /// A node keeps this network name after Weave Net, because `portmap` finds the rules of the
  /// existing pods by it.
  private static let weaveName: JSONValue = .text("weave")

  private(set) var document: JSONValue

  /// Fails unless the data is a JSON object with at least one plugin.
  init?(_ data: Data) {
    guard let value = try? JSONCoding.decode(JSONValue.self, from: data),
      !value["plugins"].elements.isEmpty
    else { return nil }
    document = value
  }

  private var plugins: [JSONValue] {
    get { document["plugins"].elements }
    set { document["plugins"] = .list(newValue) }
  }

  /// The names of the plugins' programs, in order.
  var programs: [String] { plugins.compactMap { $0["type"].string } }

  /// Returns this list as it is to replace `installed`.
  ///
  /// Plugins that other software has chained, such as Istio's, keep their place. `portmap` is not
  /// added while the node lacks it, because no pod would start. An installed list keeps `portmap`,
  /// since the runtime may find the program in a further directory.
  func replacing(_ installed: CNIList?, hasPortmap: Bool) -> CNIList {
    var result: CNIList = self
    var chain: [JSONValue] = installed?.plugins ?? []
    var next: Int = 0
    for plugin in plugins {
      if let index = chain[next...].firstIndex(where: { $0["type"] == plugin["type"] }) {
        chain[index] = plugin
        next = index + 1
      } else if hasPortmap || plugin["type"] != .text("portmap") {
        chain.insert(plugin, at: next)
        next += 1
      }
    }
    result.plugins = chain
    guard let installed, installed.document["name"] == Self.weaveName else { return result }
    result.document["name"] = Self.weaveName
    // The runtime and the chained plugins of such a node may know no newer version.
    if let version: String = installed.document["cniVersion"].string {
      result.document["cniVersion"] = .text(version)
    }
    return result
  }

  /// Returns this list as it is to replace that of Weave Net, with the plugins chained there.
  func replacingWeave(_ weave: CNIList?, hasPortmap: Bool) -> CNIList {
    var former: CNIList = weave ?? self
    former.plugins.removeAll { $0["type"] == .text("weave-net") }
    former.document["name"] = Self.weaveName
    return replacing(former, hasPortmap: hasPortmap)
  }
}
