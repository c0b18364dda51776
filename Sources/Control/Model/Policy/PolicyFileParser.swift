// SPDX-License-Identifier: Apache-2.0

package import APICore

/// Parses YAML or JSON policy files, including the output of `kubectl get`.
package enum PolicyFileParser {
  /// The maximum file size in bytes.
  package static let lengthMax: Int = 4 << 20

  /// Parses and validates all policies in a file. Errors begin with `name`, line and column.
  package static func read(
    _ bytes: some Collection<UInt8>, name: String
  ) throws(RequestValidationError) -> [NetworkPolicy] {
    guard bytes.count <= lengthMax else {
      throw RequestValidationError("\(name) is too long", accepted: "files of up to 4 MiB")
    }
    var (policies, names): ([NetworkPolicy], Set<String>) = ([], [])
    func refusal(_ error: YAMLError, at position: YAMLPosition) -> RequestValidationError {
      RequestValidationError(
        "\(name):\(position.line):\(position.column): \(error.message)", accepted: error.accepted)
    }
    var reader: YAMLReader
    do { reader = try YAMLReader(Array(bytes)) } catch { throw refusal(error, at: error.position) }
    do throws(YAMLError) {
      for document in try reader.documents() {
        for node in try items(of: document) {
          let policy = try policy(node)
          guard names.insert(policy.fullName).inserted else {
            throw YAMLError(
              node.position, "\(policy.fullName) is repeated", "each policy its own name")
          }
          policies.append(policy)
        }
      }
    } catch {
      throw refusal(error, at: reader.text.original(error.position))
    }
    guard !policies.isEmpty else {
      throw RequestValidationError(
        "\(name) has no policy", accepted: "a NetworkPolicy in YAML or JSON")
    }
    return policies
  }

  private static func items(of document: YAMLNode) throws(YAMLError) -> [YAMLNode] {
    let isList = ["List", "NetworkPolicyList"].contains(document["kind"]?.value.string)
    switch (isList ? document["items"] : document)?.content {
    case .list(let items): return items
    case .scalar(.null): return []
    default:
      if isList {
        throw YAMLError(document.position, "the list has no items", "policies under items")
      }
      return [document]
    }
  }

  private static func policy(_ node: YAMLNode) throws(YAMLError) -> NetworkPolicy {
    do { return try NetworkPolicy(checking: node.value) } catch {
      throw YAMLError(node.position(of: error.field ?? ""), error.message, error.accepted)
    }
  }
}
