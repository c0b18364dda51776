// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import HostAPI

struct CheckCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "check",
    abstract: "Validate configuration files and policies, on any machine.",
    discussion: """
      Reports all errors and conflicts with file and line. Needs neither root nor a running weftd, \
      and does not look at interfaces, cores, tokens or keys; 'weftd --check' does.

      weft.toml and the files in weft.d are checked together, whichever of them you name. Any \
      other file is checked by itself, as TOML or as policies according to its name or, like a \
      tool's temporary copy, its content.

      Warnings name what has no effect, or admits everybody by omission. They fail the check only \
      with --strict.

      EXAMPLES
        weft check
        weft check --strict fleet/ db-policy.yaml
        weft check --schema > weft.schema.json

      EXIT CODES
        0     the files are valid
        64    usage error
        69    weftd is not installed
        78    a file is invalid or cannot be read; with --strict, also after a warning
      """)

  @Argument(
    help: ArgumentHelp(
      "Files or folders (default: \(GeneratedConfigFile.path)).", valueName: "path"),
    completion: .file())
  var paths: [String] = []

  @Flag(help: "Fail after a warning too.")
  var strict: Bool = false

  @Flag(help: "Print JSON instead of text.")
  var json: Bool = false

  @Flag(help: "Print the JSON Schema of the TOML files, for editors.")
  var schema: Bool = false

  func validate() throws {
    guard !schema || paths.isEmpty else { throw ValidationError("give either paths or --schema") }
  }

  func run() throws {
    if schema {
      return print(try JSONCoding.pretty(DaemonTasks.configurationSchema.run(DaemonTasks.Empty())))
    }
    let report: FileCheckReport = try DaemonTasks.checkFiles.run(
      paths.isEmpty ? [GeneratedConfigFile.path] : paths)
    let hasPassed: Bool = report.errors.isEmpty && (!strict || report.warnings.isEmpty)
    if json {
      print(try JSONCoding.pretty(report))
    } else {
      for line in report.errors.map(\.message) + report.warnings.map({ "warning: \($0.message)" }) {
        StandardError.write(TerminalSanitiser.line(line))
      }
      let count: Int = report.files.count
      if hasPassed { print("\(count) \(count == 1 ? "file is" : "files are") valid.") }
    }
    guard hasPassed else { throw ExitCode(LaunchFailure.Code.configuration.rawValue) }
  }
}
