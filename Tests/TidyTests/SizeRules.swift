// SPDX-License-Identifier: Apache-2.0

enum SizeRules {
  static let columnsMax = 100
  static let trackedBytesMax = 256 * 1024

  /// Files exempt from the size limit, with the reason.
  static let largeFiles: [String: String] = [
    "Sources/C/CPrograms/objects/fastpath.o": "committed, so that a build needs no compiler for BPF"
  ]

  static let columns: Rule = { file in
    file.lines.enumerated().compactMap { index, line in
      guard line.unicodeScalars.count > columnsMax else { return nil }
      return Finding(
        path: file.path, line: index + 1,
        advice: "the line has \(line.unicodeScalars.count) columns; break it, at most \(columnsMax)"
      )
    }
  }

  static let trackedLength: Rule = { file in
    guard file.length > trackedBytesMax, largeFiles[file.path] == nil else { return [] }
    return [
      Finding(
        path: file.path, line: 1,
        advice: "the file has \(file.length) bytes; generate it, or list it with its reason in "
          + "SizeRules.largeFiles")
    ]
  }
}
