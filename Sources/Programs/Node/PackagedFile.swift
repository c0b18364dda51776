// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Config
internal import MeshAPI

/// Judges an open mesh whose file came from `packaging/weft.toml`, and so was nobody's choice.
///
/// A comment tells the versions of that file apart. A key would keep earlier versions of weftd from
/// reading the file, and could not be overridden in its folder.
enum PackagedFile {
  /// New in 0.8.0.
  private static let closingLine: String = "# While this line is here, weftd runs no open mesh"

  /// Refuses an open mesh on a new installation. `text` is that of the main file.
  static func check(_ configuration: Configuration, text: String?) throws(DaemonError) {
    guard configuration.isOpenByDefault, text?.contains(closingLine) == true else { return }
    throw DaemonError(
      .configuration,
      """
      \(configuration.file): this host is not set up, and would accept any host: run 'weft init' \
      or 'weft join', or set mesh.token_file or mesh.password_file and start weftd again; for an \
      open mesh, set mesh.accept_open_peers = true
      """)
  }

  /// Reports a host that goes on with the file of an earlier package.
  static func problems(of running: Configuration, text: String?) -> [Problem] {
    guard running.isOpenByDefault, text?.contains(LaunchFiles.packageHeading) == true
    else { return [] }
    let message: String = """
      \(running.file) came with the package and names no keys or password, so any host that \
      reaches port \(running.mesh.port) can join: run 'weft init' on one host and 'weft join' on \
      the others; to keep the mesh open, set mesh.accept_open_peers = true and run 'weft reload'
      """
    return [Problem(.meshOpen, message)]
  }
}

extension Configuration {
  /// Whether any host can join, although no key asks for that.
  var isOpenByDefault: Bool { hasMesh && !self.mesh.isEncrypted && !self.mesh.acceptsOpenPeers }
}
