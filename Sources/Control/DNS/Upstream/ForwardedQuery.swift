// SPDX-License-Identifier: Apache-2.0

/// A client's query that other servers are to answer.
///
/// What travels on is made anew of its question and of what the client can take: options of a
/// connection between two, like cookies, concern nobody else. The same value serves UDP and TCP.
public struct ForwardedQuery: Sendable, Equatable {
  /// What a server's message means for the query.
  public enum Verdict: Sendable, Equatable {
    /// It answers the query; this is for the client.
    case answer([UInt8], ResponseCode)
    /// The server cannot, or not now: another one may; if none can, this is for the client.
    case failure([UInt8], ResponseCode)
    /// It is not about this query, whoever sent it.
    case unrelated
  }

  /// What is asked.
  public let question: DNSQuestion
  /// Bytes that the client takes.
  public let sizeMax: Int
  private let identifier: UInt16
  private let flags: DNSFlags
  private let extensions: EDNSRecord?

  /// Reads a client's query.
  public init(
    _ query: Span<UInt8>, over transport: DNSTransport, udpSizeMax: UInt16 = 1232
  ) throws(DNSError) {
    // It finds all that is wrong with a query.
    var name = NameKey()
    let parsed = try ParsedQuery(query, name: &name)
    let message = try DNSMessage.read(query).0
    guard let question = message.questions.first else {
      throw DNSError(.malformed("no question"), offset: 4)
    }
    self.question = question
    sizeMax = parsed.sizeMax(transport, udpSizeMax: Int(udpSizeMax))
    identifier = message.identifier
    flags = message.flags.intersection([.recursionDesired, .checkingDisabled, .authentic])
    extensions = message.extensions.map { [sizeMax] extensions in
      EDNSRecord(
        udpSize: UInt16(clamping: min(sizeMax, Int(udpSizeMax))),
        isSecurityWanted: extensions.isSecurityWanted)
    }
  }

  /// What is sent to a server.
  public func bytes(identifier: UInt16) -> [UInt8] {
    DNSMessage(
      identifier: identifier, flags: flags, questions: [question], extensions: extensions
    ).bytes()
  }

  /// Judges what came from a server that was asked with an identifier.
  public func evaluate(_ answer: Span<UInt8>, identifier: UInt16) -> Verdict {
    guard answer.count >= 12, UInt16(answer[0]) << 8 | UInt16(answer[1]) == identifier,
      answer[2] & 0xF8 == 0x80
    else { return .unrelated }
    let whole = try? DNSMessage.read(answer)
    // It may be cut anywhere, with counts that are those of the whole (RFC 2181, section 9).
    let isCut = answer[2] & 0x02 != 0
    guard let message = whole?.0 ?? (isCut ? try? DNSMessage.readHead(answer) : nil) else {
      return .failure(failure(.serverFailure), .serverFailure)
    }
    let isFailure = [1, 2, 4, 5].contains(message.code.rawValue)
    // A server that cannot read a query may not repeat its question, nor one that had no room.
    guard message.questions == [question] || message.questions.isEmpty && (isFailure || isCut)
    else {
      return .unrelated
    }
    if isFailure { return .failure(failure(message.code), message.code) }
    guard let length = whole?.length, length <= sizeMax, !message.questions.isEmpty else {
      return .answer(reply(message.code, message.flags.union(.truncated)), message.code)
    }
    var bytes = (0..<length).map { answer[$0] }
    bytes[0] = UInt8(self.identifier >> 8)
    bytes[1] = UInt8(truncatingIfNeeded: self.identifier)
    return .answer(bytes, message.code)
  }

  /// An answer for the client that says nothing but a code.
  public func failure(_ code: ResponseCode) -> [UInt8] { reply(code, []) }

  private func reply(_ code: ResponseCode, _ flags: DNSFlags) -> [UInt8] {
    DNSMessage(
      identifier: identifier,
      flags: self.flags.subtracting(.authentic).union(flags).union([.response, .recursionAvailable]
      ),
      code: code, questions: [question], extensions: extensions
    ).bytes()
  }
}
