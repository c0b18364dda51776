// SPDX-License-Identifier: Apache-2.0

package import Reports

/// Policies as people write them, and as `kubectl get` prints them: YAML or JSON.
package enum PolicyFile {
  /// Bytes of the longest file.
  package static let lengthMax: Int = 4 << 20

  /// All policies of a file, checked; an error begins with `name` and the line.
  package static func read(
    _ bytes: some Collection<UInt8>, name: String
  ) throws(RequestError) -> [NetworkPolicy] {
    guard bytes.count <= lengthMax else {
      throw RequestError("\(name) is too long", accepted: "files of up to 4 MiB")
    }
    var (policies, names): ([NetworkPolicy], Set<String>) = ([], [])
    do throws(YAMLError) {
      for document in try YAMLParser.documents(of: Array(bytes)) {
        for node in try items(of: document) {
          let policy = try policy(node)
          guard names.insert(policy.fullName).inserted else {
            throw YAMLError(node.line, "\(policy.fullName) comes twice", "each policy its own name")
          }
          policies.append(policy)
        }
      }
    } catch {
      throw RequestError("\(name):\(error.line): \(error.message)", accepted: error.accepted)
    }
    guard !policies.isEmpty else {
      throw RequestError("\(name) has no policy", accepted: "a NetworkPolicy in YAML or JSON")
    }
    return policies
  }

  private static func items(of document: YAMLNode) throws(YAMLError) -> [YAMLNode] {
    let isList = ["List", "NetworkPolicyList"].contains(document["kind"]?.value.string)
    switch (isList ? document["items"] : document)?.content {
    case .list(let items): return items
    case .scalar(.null): return []
    default:
      if isList { throw YAMLError(document.line, "the list has no items", "policies under items") }
      return [document]
    }
  }

  private static func policy(_ node: YAMLNode) throws(YAMLError) -> NetworkPolicy {
    do { return try NetworkPolicy(checking: node.value) } catch {
      throw YAMLError(node.line(of: error.field ?? ""), error.message, error.accepted)
    }
  }
}
