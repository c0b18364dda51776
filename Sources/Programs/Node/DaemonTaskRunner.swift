// SPDX-License-Identifier: Apache-2.0

import Config
import FoundationEssentials
import HostAPI
import Inet
import Membership
import Store

/// Runs the `DaemonTasks` of `weft`, in a process that exits afterwards.
package enum DaemonTaskRunner {
  private typealias Handler = (name: String, run: (Data) throws -> Data)

  /// Takes and returns one line of JSON.
  package static func run(_ name: String, input: String) throws(DaemonError) -> String {
    let handlers: [Handler] = [
      on(DaemonTasks.checkHost, HostDiagnostics.findings(of:)),
      on(DaemonTasks.checkMeshSecurity, MeshSecurityCheck.findings(of:)),
      on(DaemonTasks.checkFiles, FileCheck.report(on:)),
      on(DaemonTasks.configurationSchema) { _ in ConfigurationJSONSchema.document },
      on(DaemonTasks.hasAddresses, HostReset.hasAddresses(inStoreAt:)),
      on(DaemonTasks.keys, KeyTaskRunner.run),
      on(DaemonTasks.certifiedName) { Enrolment.name(file: try PrivateFile($0).read() ?? []) },
      on(DaemonTasks.publicKey, PrivateKeyFile.publicKey(at:)),
      on(DaemonTasks.previewWeave) { _ in try WeaveMigrationState.preview() },
      on(DaemonTasks.removeWeaveBridge) { _ in try WeaveHostMigration.removeBridge() },
      on(DaemonTasks.surveyWeave, WeaveHostMigration.survey),
      on(DaemonTasks.endLease) { _ in Daemon.endLease() },
      on(DaemonTasks.takeOverWeave) { try WeaveHostMigration($0).take() },
      on(DaemonTasks.giveBackToWeave) { try WeaveHostMigration($0).giveBack() },
    ]
    guard let handler: Handler = handlers.first(where: { $0.name == name }) else { throw mismatch }
    do { return String(decoding: try handler.run(Data(input.utf8)), as: UTF8.self) } catch {
      throw error as? DaemonError ?? DaemonError(.failed, "\(error)")
    }
  }

  private static var mismatch: DaemonError {
    DaemonError(.usage, "cannot parse the task: install the same version of weft and weftd")
  }

  private static func on<Input, Output>(
    _ task: DaemonTask<Input, Output>, _ body: @escaping (Input) throws -> Output
  ) -> Handler {
    func run(_ json: Data) throws -> Data {
      guard let input = try? JSONCoding.decode(Input.self, from: json) else { throw mismatch }
      return try JSONCoding.printable(body(input))
    }
    return (task.name, run)
  }

  private static func on<Input>(
    _ task: DaemonTask<Input, DaemonTasks.Empty>, _ body: @escaping (Input) throws -> Void
  ) -> Handler {
    on(task) { input -> DaemonTasks.Empty in
      try body(input)
      return DaemonTasks.Empty()
    }
  }
}
