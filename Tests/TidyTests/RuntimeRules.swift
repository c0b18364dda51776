// SPDX-License-Identifier: Apache-2.0

import Foundation

/// The reconciler of containers does no I/O, and its adapters neither sleep nor hide errors.
enum RuntimeRules {
  private static let reconciler = "ContainerComponents"
  private static let modules: Set = [reconciler, "DockerPlugin", "Podman"]
  private static let outsideWorld = [
    "await ", "Task {", "import Foundation", "import Glibc", "import Posix", "Clock", ".random",
  ]

  static let adaptersStayThin: Rule = { file in
    guard let module = file.module, modules.contains(module) else { return [] }
    let lines: [Substring] = file.lines
    return lines.indices.compactMap { index in
      advice(lines[index], after: lines[..<index].suffix(2), in: file).map {
        Finding(path: file.path, line: index + 1, advice: $0)
      }
    }
  }

  private static func advice(
    _ line: Substring, after previous: ArraySlice<Substring>, in file: RepositoryFile
  ) -> String? {
    guard !line.drop(while: \.isWhitespace).hasPrefix("//") else { return nil }
    if line.contains("sleep(") || line.contains("asyncAfter"),
      !file.path.hasSuffix("/RuntimePause.swift")
    {
      return "use a timer of the reconciler, or RuntimePause"
    }
    let dropsError: Bool = line.split { !$0.isLetter && $0 != "?" }.contains("try?")
    if dropsError, !previous.contains(where: { $0.contains(" // ") }) {
      return "handle the error, or say in a comment above why it does not matter"
    }
    guard file.module == reconciler, outsideWorld.contains(where: { line.contains($0) }) else {
      return nil
    }
    return "the reconciler does no I/O; add a fact or a RuntimeEffect"
  }
}
