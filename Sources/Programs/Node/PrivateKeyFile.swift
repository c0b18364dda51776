// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import Sealing
internal import Store

/// A file for `mesh.key_file`.
enum PrivateKeyFile {
  /// Returns the public key. Creates the file if it is missing.
  static func publicKey(at path: String) throws -> [UInt8] {
    let file = PrivateFile(path)
    guard let contents: [UInt8] = try file.read() else {
      let key: [UInt8] = (0..<KeyPair.keyLength).map { _ in UInt8.random(in: .min ... .max) }
      try file.write(Array("\(KeyText.encode(key))\n".utf8))
      return KeyPair(privateKey: key).publicKey
    }
    guard let key: [UInt8] = KeyText.decode(String(decoding: contents, as: UTF8.self)) else {
      throw DaemonError(.configuration, "\(path) is damaged: delete the file to get a new key")
    }
    return KeyPair(privateKey: key).publicKey
  }
}
