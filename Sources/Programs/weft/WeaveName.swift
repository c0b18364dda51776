// SPDX-License-Identifier: Apache-2.0

/// The name of Weave Net's script: called so, by a link, `status` and `ps` print its texts.
enum WeaveName {
  /// Whether this program was called by it.
  static var isUsed: Bool { CommandLine.arguments.first?.split(separator: "/").last == "weave" }
}
