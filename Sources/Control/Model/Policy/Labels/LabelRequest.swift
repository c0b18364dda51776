// SPDX-License-Identifier: Apache-2.0

import APICore

/// The body of `POST /labels`, which changes a local container's labels.
package struct LabelRequest: StrictRequest {
  /// The container's name, address or network namespace.
  package var container: String
  /// The labels to set.
  package var labels: [String: String]
  /// The label keys to delete.
  package var remove: [String]

  package static let fields: [(name: String, accepted: String)] = [
    ("container", "a name, an address or the network namespace of a container of this host"),
    ("labels", Labels.accepted), ("remove", "a list of keys"),
  ]

  package init(container: String, labels: [String: String], remove: [String] = []) {
    self.container = container
    self.labels = labels
    self.remove = remove
  }

  package init(from decoder: any Decoder) throws {
    let values = try decoder.container(keyedBy: CodingKeys.self)
    container = try values.decode(String.self, forKey: .container)
    labels = try values.decodeIfPresent([String: String].self, forKey: .labels) ?? [:]
    remove = try values.decodeIfPresent([String].self, forKey: .remove) ?? []
  }
}
