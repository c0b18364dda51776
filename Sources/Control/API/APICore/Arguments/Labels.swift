// SPDX-License-Identifier: Apache-2.0

/// Parsing and validation of container labels, which policies and services select on.
package enum Labels {
  /// The maximum number of labels per container.
  package static let countMax: Int = 64

  /// Describes valid labels in error messages.
  package static let accepted: String =
    "up to \(countMax) labels like app=web, of letters, digits and - _ . with / in keys; a key has"
    + " up to 317 of them, a value 63"

  /// The length limits match Kubernetes.
  private static func isValid(_ key: String, _ value: String) -> Bool {
    func isPlain(_ byte: UInt8) -> Bool {
      48...57 ~= byte || 97...122 ~= byte | 0x20 || "-_.".utf8.contains(byte)
    }
    return 1...317 ~= key.utf8.count && value.utf8.count <= 63 && value.utf8.allSatisfy(isPlain)
      && key.utf8.allSatisfy { isPlain($0) || $0 == UInt8(ascii: "/") }
  }

  /// Throws if there are too many labels or one is invalid.
  package static func check(_ labels: [String: String]) throws(RequestValidationError) {
    guard labels.count <= countMax else {
      throw RequestValidationError(
        "there are \(labels.count) labels", field: "labels", accepted: accepted)
    }
    for (key, value) in labels where !isValid(key, value) {
      throw validationError("\(key)=\(value)")
    }
    if let value: String = labels[Bandwidth.labelKey], Bandwidth(label: value) == nil {
      throw RequestValidationError(
        "the label \(Bandwidth.labelKey) has the invalid value '\(value)'", field: "labels",
        accepted: Bandwidth.acceptedInLabel)
    }
  }

  /// Parses arguments like `app=web`.
  package static func read(
    _ words: [some StringProtocol]
  ) throws(RequestValidationError) -> [String: String] {
    var labels: [String: String] = [:]
    for word in words {
      guard let sign = word.firstIndex(of: "=") else { throw validationError(String(word)) }
      labels[String(word[..<sign])] = String(word[sign...].dropFirst())
    }
    try check(labels)
    return labels
  }

  /// Filters Docker labels to the valid ones, keeping the shortest keys if there are too many.
  package static func usable(_ labels: [String: String]) -> [String: String] {
    let valid = labels.filter { isValid($0.key, $0.value) }
    let keys = Set(valid.keys.sorted { ($0.count, $0) < ($1.count, $1) }.prefix(countMax))
    return valid.filter { keys.contains($0.key) }
  }

  private static func validationError(_ text: String) -> RequestValidationError {
    let shown = text.unicodeScalars.prefix(128).map { $0.escaped(asASCII: true) }.joined()
    return RequestValidationError(
      "'\(shown)' is not a valid label", field: "labels", accepted: accepted)
  }
}
