// SPDX-License-Identifier: Apache-2.0

package import APICore

/// Parses YAML or JSON policy files, including the output of `kubectl get`.
package enum PolicyFileParser {
  /// The maximum file size in bytes.
  package static let lengthMax: Int = 4 << 20
  private static let faultCountMax: Int = 100

  /// An error at a position of the file, counted from 1.
  package struct Fault {
    package let line: Int
    let column: Int
    package let message: String
    package let accepted: String

    fileprivate init(_ error: YAMLError, at position: YAMLPosition) {
      (line, column) = (position.line, position.column)
      (message, accepted) = (error.message, error.accepted)
    }
  }

  /// Parses and validates all policies in a file. Errors begin with `name`, line and column.
  package static func read(
    _ bytes: some Collection<UInt8>, name: String
  ) throws(RequestValidationError) -> [NetworkPolicy] {
    guard bytes.count <= lengthMax else {
      throw RequestValidationError("\(name) is too long", accepted: "files of up to 4 MiB")
    }
    var cost: Int = 0
    let (policies, faults) = parse(Array(bytes), cost: &cost)
    if let fault: Fault = faults.first {
      throw RequestValidationError(
        "\(name):\(fault.line):\(fault.column): \(fault.message)", accepted: fault.accepted)
    }
    guard !policies.isEmpty else {
      throw RequestValidationError(
        "\(name) has no policy", accepted: "a NetworkPolicy in YAML or JSON")
    }
    return policies.map(\.policy)
  }

  /// Returns the valid policies, and the first error of each other one. A syntax error ends it all.
  ///
  /// Adds the number of values to `cost`, by which a caller can limit the work for many files.
  package static func parse(
    _ bytes: [UInt8], cost: inout Int
  ) -> (policies: [(policy: NetworkPolicy, line: Int)], faults: [Fault]) {
    var policies: [(policy: NetworkPolicy, line: Int)] = []
    var (faults, names): ([Fault], Set<String>) = ([], [])
    var reader: YAMLReader
    do { reader = try YAMLReader(bytes) } catch { return ([], [Fault(error, at: error.position)]) }
    do throws(YAMLError) {
      for document in try reader.documents() {
        for node in try items(of: document) where faults.count < faultCountMax {
          do throws(YAMLError) {
            let policy: NetworkPolicy = try policy(node)
            guard names.insert(policy.fullName).inserted else {
              throw YAMLError(
                node.position, "\(policy.fullName) is repeated", "each policy its own name")
            }
            policies.append((policy, node.position.line))
          } catch { faults.append(Fault(error, at: reader.text.original(error.position))) }
        }
      }
    } catch { faults.append(Fault(error, at: reader.text.original(error.position))) }
    cost += reader.cost
    return (policies, faults)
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
