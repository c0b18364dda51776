// SPDX-License-Identifier: Apache-2.0

enum SafetyRules {
  /// Modules that may contain `+Unsafe.swift` files.
  static let unsafeModules: Set = [
    "XDP", "weft-cni", "Dataplane", "Tables", "Telemetry", "Forwarding", "Sealing", "HostNetwork",
    "NameServer", "Transport", "FastPath", "Watching", "Observing", "Laboratory", "SimulatedPorts",
    "HTTP", "DockerProxy", "Policy", "Posix", "Store", "weft", "weft-kube", "pktbench",
  ]

  /// The only exception: a serial executor requires `unsafe`
  /// (docs/internals/decisions/003-where-unsafe-code-is.md).
  static let executorFile = "Sources/Control/Runtime/ControlPlane/SerialQueueExecutor+Unsafe.swift"

  static func mayBeUnsafe(_ file: RepositoryFile) -> Bool {
    guard let module = file.module else { return true }
    if file.path == executorFile { return true }
    guard unsafeModules.contains(module) else { return false }
    return file.name.hasSuffix("+Unsafe.swift")
  }

  static let unsafeOnlyWhereItIsNamed: Rule = { file in
    guard !mayBeUnsafe(file) else { return [] }
    return codeFindings(file) { line in
      for word in SwiftCode.words(of: line) where isUnsafe(word) {
        return "\(word.text) belongs into a file named …+Unsafe.swift \(where_)"
      }
      return nil
    }
  }

  private static let where_ = "of \(unsafeModules.sorted().joined(separator: ", "))"

  private static func isUnsafe(_ word: SwiftCode.Word) -> Bool {
    let plain: Set = [
      "unsafe", "OpaquePointer", "Unmanaged", "_overrideLifetime", "unsafeBitCast",
      "withoutActuallyEscaping",
    ]
    if plain.contains(word.text) { return true }
    if word.text == "unchecked" {
      return word.before == UInt8(ascii: "@") && word.after.hasPrefix(" Sendable")
    }
    for prefix in ["Unsafe", "withUnsafe"] where word.text.hasPrefix(prefix) {
      return word.text.dropFirst(prefix.count).first.map(\.isUppercase) ?? false
    }
    return false
  }

  static let nothingEndsTheProcess: Rule = { file in
    guard file.module != nil else { return [] }
    return codeFindings(file) { line in
      if line.contains("try!") { return "replace try! by a catch that says what to do" }
      if line.contains("as!") { return "replace as! by as? and handle the other case" }
      if SwiftCode.words(of: line).contains(where: { $0.text == "fatalError" }) {
        return "replace fatalError by a thrown error, or by a precondition with a sentence"
      }
      if unwraps(line) { return "replace the force unwrap by guard let, or by a thrown error" }
      return nil
    }
  }

  /// Detects force unwraps and implicitly unwrapped optionals.
  private static func unwraps(_ line: String) -> Bool {
    let bytes = Array(line.utf8)
    return bytes.indices.dropFirst().contains { index in
      guard bytes[index] == UInt8(ascii: "!") else { return false }
      let before = bytes[index - 1]
      let next = index + 1 < bytes.count ? bytes[index + 1] : UInt8(ascii: " ")
      let followsValue =
        SwiftCode.isPartOfWord(before) || ")]}?>\"".utf8.contains(before)
      return followsValue && next != UInt8(ascii: "=")
    }
  }
}

/// Applies a check to each line, ignoring comments and string literals.
func codeFindings(_ file: RepositoryFile, _ advice: (String) -> String?) -> [Finding] {
  SwiftCode(file.text ?? "").lines.compactMap { line in
    advice(line.text).map { Finding(path: file.path, line: line.number, advice: $0) }
  }
}
