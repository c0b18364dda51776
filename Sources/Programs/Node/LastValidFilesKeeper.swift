// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Config
internal import Dispatch
internal import HostAPI
internal import Logging
internal import MeshAPI
internal import Store
internal import Synchronization
internal import TOML

/// Keeps `LastValidFiles` equal to the running configuration.
///
/// Every daemon of /etc/weft/weft.toml does so, with or without `--fall-back`: a copy that missed a
/// reload could lack a policy.
final class LastValidFilesKeeper: Sendable {
  private enum Change {
    case write(LastValidFiles)
    case remove
  }

  /// A stalled disk must not keep a reload or a start waiting.
  private static let timeout: DispatchTimeInterval = .seconds(2)

  private let file: PrivateFile
  private let logger: Logger
  private let queue = DispatchQueue(label: "weft.last-valid")
  /// The latest change that is not on disk. It supersedes earlier ones.
  private let pending = Mutex<Change?>(nil)

  init(path: String, logger: Logger) {
    file = PrivateFile(path)
    self.logger = logger
  }

  /// Returns nil for a configuration that has no copy.
  convenience init?(configurationPath: String, logger: Logger) {
    guard configurationPath == LaunchFiles.configuration else { return nil }
    self.init(path: LastValidFiles.defaultPath, logger: logger)
  }

  /// Blocks until the copy is on disk, or until `timeout`.
  func record(_ running: Configuration) {
    let files: [LastValidFiles.File] = running.files.map {
      LastValidFiles.File(path: $0.path, text: $0.text)
    }
    submit(.write(LastValidFiles(settings: running.settingsText, files: files)))
  }

  /// Blocks like `record`.
  func forget() { submit(.remove) }

  private func submit(_ change: Change) {
    pending.withLock { $0 = change }
    let done = DispatchSemaphore(value: 0)
    queue.async {
      switch self.pending.withLock({ $0.take() }) {
      case .write(let copy)?: self.write(copy)
      case .remove?: self.file.remove()
      case nil: break
      }
      done.signal()
    }
    _ = done.wait(timeout: .now() + Self.timeout)
  }

  private func write(_ copy: LastValidFiles) {
    guard copy != LastValidFiles.read(file.path) else { return }
    do { try file.write(Array(try JSONCoding.compact(copy))) } catch {
      // The former copy could open what the running configuration has closed.
      file.remove()
      logger.warning("the last valid files are not saved", metadata: ["problem": "\(error)"])
    }
  }
}

extension ConfigurationCopy {
  init?(_ stored: LastValidFiles) {
    guard let main: LastValidFiles.File = stored.files.first else { return nil }
    var files = ConfigurationFiles(named: main.path)
    for one in stored.files {
      files.add(one.path, text: one.text, as: ConfigurationFile.Format(ofName: one.path) ?? .toml)
    }
    self.init(settings: stored.settings, files: files)
  }
}
