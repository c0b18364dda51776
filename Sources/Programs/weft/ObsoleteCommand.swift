// SPDX-License-Identifier: Apache-2.0

import Glibc

/// Weave Net commands that do not apply to Weft. Each prints a one-line explanation.
enum ObsoleteCommand {
  /// Commands that existing scripts may still call exit with 0 and leave standard output empty.
  private static let answers: [(commands: [String], code: Int32, sentence: String)] = [
    (["setup"], 0, "there are no images to pull; all is installed with this program"),
    (
      ["setup-cni"], 0,
      "weft-cni is installed with this program; docs/how-to/containers.md has its file"
    ),
    (["config"], 0, "prints the option by which docker goes through the proxy; see 'weft env'"),
    (["bridge-type"], 0, "there is no bridge; 'weft status -v' says at Mode how frames travel"),
    (["attach-bridge"], 1, "there is no bridge to join; 'weft expose' has this host route instead"),
    (["docker-bridge-ip"], 1, "names are not answered there; 'weft dns-args' prints where"),
    (["run", "start"], 1, "Docker does that itself, after: eval $(weft env)"),
    (["restart"], 1, "use Docker after 'eval $(weft env)'; for Weft: weft stop && weft start"),
    (["launch-router", "launch-proxy", "launch-plugin"], 1, "'weft launch' starts everything"),
    (["stop-router", "stop-proxy", "stop-plugin"], 1, "'weft stop' stops everything"),
  ]

  /// Prints the explanation and exits if `command` is obsolete; otherwise returns.
  static func answer(_ command: String, isHelpWanted: Bool) {
    guard let answer = answers.first(where: { $0.commands.contains(command) }) else { return }
    StandardError.write("weft \(command): \(answer.sentence)")
    exit(isHelpWanted ? 0 : answer.code)
  }
}
