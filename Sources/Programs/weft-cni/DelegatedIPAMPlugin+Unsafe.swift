// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import Posix

/// Runs an external CNI IPAM plugin with this invocation's input.
///
/// Sound: strings and descriptors outlive the system calls they are passed to, and each descriptor
/// is closed once. The process is single-threaded, so `setenv` is safe.
struct DelegatedIPAMPlugin {
  private let path: String
  private let invocation: CNIInvocation

  /// Finds the plugin in `CNI_PATH`.
  init(_ name: String, _ invocation: CNIInvocation) throws(PluginError) {
    let folders = (invocation.environment["CNI_PATH"] ?? "").split(separator: ":")
    let places = folders.map { "\($0)/\(name)" }
    guard !name.contains("/"), let path = places.first(where: { unsafe access($0, X_OK) == 0 })
    else {
      throw PluginError(
        .configuration, "ipam.type: plugin '\(name)' not found in CNI_PATH")
    }
    self.path = path
    self.invocation = invocation
  }

  /// Runs `ADD` and parses the result.
  func add() throws(PluginError) -> CNIResult {
    let output = try run(.add)
    do { return try JSONDecoder().decode(CNIResult.self, from: output) } catch {
      throw PluginError(.unreadable, "ipam.type: \(path) returned an invalid CNI result")
    }
  }

  /// Runs the plugin with our standard input and environment, and returns its output.
  @discardableResult
  func run(_ command: CNIInvocation.Command) throws(PluginError) -> Data {
    unsafe setenv("CNI_COMMAND", command.rawValue, 1)
    let (input, output) = (try pipe(), try pipe())
    var actions = unsafe posix_spawn_file_actions_t()
    unsafe posix_spawn_file_actions_init(&actions)
    unsafe posix_spawn_file_actions_adddup2(&actions, input.reading, 0)
    unsafe posix_spawn_file_actions_adddup2(&actions, output.writing, 1)
    for end in [input.writing, output.reading] {
      unsafe posix_spawn_file_actions_addclose(&actions, end)
    }
    defer { unsafe posix_spawn_file_actions_destroy(&actions) }
    var process: pid_t = 0
    var arguments: [UnsafeMutablePointer<CChar>?] = unsafe [strdup(path), nil]
    defer { unsafe free(arguments[0]) }
    let failure = unsafe posix_spawn(&process, path, &actions, nil, &arguments, environ)
    close(input.reading)
    close(output.writing)
    guard failure == 0 else {
      close(input.writing)
      close(output.reading)
      throw PluginError(.configuration, "\(path) cannot be started (error \(failure))")
    }
    // A plugin that does not read its input reports its own error.
    signal(SIGPIPE, SIG_IGN)
    try? FileDescriptor(owning: input.writing).write(Array(invocation.input))
    let answer = Result { () throws(PluginError) in
      try BoundedInput.read(output.reading, "the answer of \(path)")
    }
    close(output.reading)
    var status: Int32 = 0
    while unsafe waitpid(process, &status, 0) < 0, errno == EINTR {}
    guard status == 0 else { throw refusal(try answer.get()) }
    return try answer.get()
  }

  /// Wraps the plugin's error, keeping the code that tells the runtime whether to retry.
  private func refusal(_ answer: Data) -> PluginError {
    var error =
      (try? JSONDecoder().decode(PluginError.self, from: answer))
      ?? PluginError(.refused, String(decoding: answer.prefix(1000), as: UTF8.self))
    error.msg = "\(path) has failed: \(error.msg)"
    return error
  }

  private func pipe() throws(PluginError) -> (reading: Int32, writing: Int32) {
    var ends: [Int32] = [0, 0]
    guard unsafe Glibc.pipe(&ends) == 0 else {
      throw PluginError(.later, "too many open files")
    }
    return (ends[0], ends[1])
  }
}
