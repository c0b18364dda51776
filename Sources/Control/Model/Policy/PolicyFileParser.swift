// SPDX-License-Identifier: Apache-2.0

package import APICore

/// Parses YAML or JSON policy files, including the output of `kubectl get`.
package enum PolicyFileParser {
  /// The maximum file size in bytes.
  package static let lengthMax: Int = 4 << 20
  private static let faultCountMax: Int = 100

  /// An error or warning at a position of the file, counted from 1.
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

  /// What a file has.
  package struct Contents {
    package var policies: [(policy: NetworkPolicy, line: Int)] = []
    /// The first error of each invalid policy.
    package var faults: [Fault] = []
    /// The `PolicyOmissions` of the valid policies.
    package var warnings: [Fault] = []
  }

  /// Parses and validates all policies in a file. Errors and warnings begin with `name`, line and
  /// column.
  package static func read(
    _ bytes: some Collection<UInt8>, name: String, warn: (String) -> Void = { _ in }
  ) throws(RequestValidationError) -> [NetworkPolicy] {
    guard bytes.count <= lengthMax else {
      throw RequestValidationError("\(name) is too long", accepted: "files of up to 4 MiB")
    }
    var cost: Int = 0
    let contents: Contents = parse(Array(bytes), cost: &cost)
    if let fault: Fault = contents.faults.first {
      throw RequestValidationError(
        "\(name):\(fault.line):\(fault.column): \(fault.message)", accepted: fault.accepted)
    }
    guard !contents.policies.isEmpty else {
      throw RequestValidationError(
        "\(name) has no policy", accepted: "a NetworkPolicy in YAML or JSON")
    }
    for one in contents.warnings {
      warn("\(name):\(one.line):\(one.column): \(one.message); accepted: \(one.accepted)")
    }
    return contents.policies.map(\.policy)
  }

  /// Goes on after an invalid policy, but not after a syntax error.
  ///
  /// Adds the number of values to `cost`, by which a caller can limit the work for many files.
  package static func parse(_ bytes: [UInt8], cost: inout Int) -> Contents {
    var contents = Contents()
    var names: Set<String> = []
    var reader: YAMLReader
    do { reader = try YAMLReader(bytes) } catch {
      return Contents(faults: [Fault(error, at: error.position)])
    }
    func located(_ error: YAMLError) -> Fault {
      Fault(error, at: reader.text.original(error.position))
    }
    do throws(YAMLError) {
      for document in try reader.documents() {
        for node in try items(of: document) where contents.faults.count < faultCountMax {
          do throws(YAMLError) {
            let policy: NetworkPolicy = try policy(node)
            guard names.insert(policy.fullName).inserted else {
              throw YAMLError(
                node.position, "\(policy.fullName) is repeated", "each policy its own name")
            }
            contents.policies.append((policy, node.position.line))
            let room: Int = faultCountMax - contents.warnings.count
            contents.warnings += omissions(of: policy, in: node, countMax: room).map(located)
          } catch { contents.faults.append(located(error)) }
        }
      }
    } catch { contents.faults.append(located(error)) }
    cost += reader.cost
    return contents
  }

  private static func omissions(
    of policy: NetworkPolicy, in node: YAMLNode, countMax: Int
  ) -> [YAMLError] {
    PolicyOmissions(of: policy, writtenAs: node.value).findings.prefix(countMax).map {
      YAMLError(
        node.position(of: $0.field), "\($0.field) of \(policy.fullName) \($0.problem)", $0.accepted)
    }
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
