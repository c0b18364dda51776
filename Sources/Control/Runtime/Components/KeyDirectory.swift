// SPDX-License-Identifier: Apache-2.0

package import Config
package import Inet
package import Membership
internal import MeshAPI
internal import Store

/// The files in `mesh.keys_directory`. They are outside the store, so that membership and removals
/// survive the loss of the store.
///
/// The methods that access files block. Components use `KeyFileWrite` and `KeyFileRead` instead.
package struct KeyDirectory: Sendable {
  private let hostKeyFile: PrivateFile
  private let enrolmentFile: PrivateFile
  /// Exists only in a cluster with limited hosts.
  private let limitedFile: PrivateFile
  /// Exists only in a cluster with ephemeral hosts or reusable tokens.
  private let ephemeralFile: PrivateFile
  /// The token that `weft join` writes. Deleted once the certificate is signed.
  private let joinToken: PrivateFile
  /// The join token at `mesh.token_file`, if that is set.
  private let configuredToken: PrivateFile?

  /// Returns nil if the host does not use keys.
  package init?(_ mesh: Configuration.Mesh?) {
    guard let mesh, let path = mesh.keysPath else { return nil }
    hostKeyFile = PrivateFile("\(path)/\(KeyFiles.hostKey)")
    enrolmentFile = PrivateFile("\(path)/\(KeyFiles.membership)")
    limitedFile = PrivateFile("\(path)/\(KeyFiles.limited)")
    ephemeralFile = PrivateFile("\(path)/\(KeyFiles.ephemeral)")
    joinToken = PrivateFile("\(path)/\(KeyFiles.token)")
    configuredToken = mesh.tokenFile.map(PrivateFile.init)
  }

  package var paths: [String] {
    [enrolmentFile, limitedFile, ephemeralFile, hostKeyFile].map(\.writablePath)
  }

  private enum Contents {
    case enrolment(Enrolment)
    /// `isCopy` is true if the directory has the keys of another machine.
    case token(Token, isCopy: Bool)
  }

  /// Validates the files without changing them, and returns the cluster's settings.
  package func check(configuredName: PeerName?) throws(MembershipError) -> ClusterSettings {
    switch try read(as: configuredName) {
    case .token(let token, _): return token.settings
    case .enrolment(let enrolment):
      guard configuredName ?? enrolment.host.name == enrolment.host.name else {
        throw MembershipError(
          "mesh.name differs from the certificate in \(enrolmentFile.path), which is for "
            + "\(enrolment.host.title): restore the name or, on a cloned machine, run "
            + "'weft join --force' with a new token")
      }
      return enrolment.settings
    }
  }

  /// The addresses at which this host first looks for members.
  package func contacts() throws(MembershipError) -> [String] {
    switch try read() {
    case .token(let token, _): token.contacts.map(\.address)
    case .enrolment(let enrolment): enrolment.contacts.map(\.address)
    }
  }

  /// Whether the files show that this host has created or joined a cluster.
  var hasJoined: Bool { (try? storedEnrolment())?.hasJoined == true }

  /// Loads the enrolment, or creates keys and a certificate from the token.
  func open(
    name: PeerName, nickname: String, random: inout some RandomNumberGenerator
  ) throws(MembershipError) -> Enrolment {
    let enrolment: Enrolment
    switch try read(as: name) {
    case .enrolment(let stored): enrolment = stored
    case .token(let token, let isCopy):
      if isCopy {
        for file in [enrolmentFile, limitedFile, ephemeralFile, hostKeyFile] { file.remove() }
      }
      let file: [UInt8] = try parse(hostKeyFile) { $0 } ?? HostKeys.generate(random: &random)
      let keys = try HostKeys(file: file)
      try write(file, to: hostKeyFile)
      enrolment = Enrolment(token: token, name: name, nickname: nickname, keys: keys)
      try save(enrolment)
    }
    joinToken.remove()
    return enrolment
  }

  func save(_ enrolment: Enrolment) throws(MembershipError) {
    // The first file has all records, so a crash between the writes loses none.
    let limited: [UInt8]? = enrolment.limitedFile
    let ephemeral: [UInt8]? = enrolment.ephemeralFile
    if let ephemeral { try write(ephemeral, to: ephemeralFile) }
    if let limited { try write(limited, to: limitedFile) }
    try write(enrolment.file, to: enrolmentFile)
    if limited == nil { limitedFile.remove() }
    if ephemeral == nil { ephemeralFile.remove() }
  }

  /// Suffices if only the contacts have changed.
  func saveContacts(of enrolment: Enrolment) throws(MembershipError) {
    try write(enrolment.file, to: enrolmentFile)
  }

  /// Suffices if only ephemeral hosts have come or gone.
  func saveEphemeralHosts(of enrolment: Enrolment) throws(MembershipError) {
    guard let file: [UInt8] = enrolment.ephemeralFile else { return ephemeralFile.remove() }
    try write(file, to: ephemeralFile)
  }

  /// Reads `mesh.token_file`, if that is set and exists.
  func readToken() throws(MembershipError) -> Token? {
    guard let configuredToken else { return nil }
    return try parse(configuredToken, Token.init(text:))
  }

  /// A host that has joined keeps its certificate, so a new token does not readmit a removed host.
  ///
  /// A certificate for another `name` stems from the trial start of a machine image, and yields to
  /// a token if it is disposable.
  private func read(as name: PeerName? = nil) throws(MembershipError) -> Contents {
    let stored: Enrolment? = try storedEnrolment()
    let isCopy: Bool =
      stored.map { name ?? $0.host.name != $0.host.name && $0.isDisposable } ?? false
    if let stored, stored.hasJoined, !isCopy { return .enrolment(stored) }
    for file in [joinToken, configuredToken].compactMap(\.self) {
      guard let token = try parse(file, Token.init(text:)) else { continue }
      guard stored?.isFrom(token) == true, !isCopy else { return .token(token, isCopy: isCopy) }
      break
    }
    if let stored { return .enrolment(stored) }
    throw MembershipError(
      "\((configuredToken ?? enrolmentFile).path) does not exist, and this host has not joined a "
        + "cluster: put a token from 'weft invite' into mesh.token_file, or run 'weft join'; for "
        + "a new cluster, run 'weft init'")
  }

  private func storedEnrolment() throws(MembershipError) -> Enrolment? {
    let advice: String = "; restore the directory, or run 'weft join --force' with a new token"
    let keys: HostKeys? = try parse(hostKeyFile, advice: advice, HostKeys.init(file:))
    var stored: Enrolment? = try parse(enrolmentFile, advice: advice) {
      bytes throws(MembershipError) in
      guard let keys else { throw MembershipError("\(hostKeyFile.path) is missing") }
      return try Enrolment(file: bytes, keys: keys)
    }
    _ = try parse(limitedFile, advice: advice) { bytes throws(MembershipError) in
      try stored?.merge(limitedFile: bytes)
    }
    _ = try parse(ephemeralFile, advice: advice) { bytes throws(MembershipError) in
      try stored?.merge(ephemeralFile: bytes)
    }
    return stored
  }

  private func parse<Value>(
    _ file: PrivateFile, advice: String = "", _ decode: ([UInt8]) throws(MembershipError) -> Value
  ) throws(MembershipError) -> Value? {
    let bytes: [UInt8]?
    do { bytes = try file.read() } catch { throw MembershipError(error.description) }
    guard let bytes else { return nil }
    do { return try decode(bytes) } catch {
      throw MembershipError("\(file.path): \(error)\(advice)")
    }
  }

  private func write(_ bytes: [UInt8], to file: PrivateFile) throws(MembershipError) {
    do { try file.write(bytes) } catch { throw MembershipError(error.description) }
  }
}
