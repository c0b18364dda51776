// SPDX-License-Identifier: Apache-2.0

/// A client's DNS query to be forwarded upstream over UDP or TCP. The query is rebuilt without
/// hop-by-hop EDNS options such as cookies.
public struct ForwardedQuery: Sendable, Equatable {
  /// The classification of an upstream response.
  public enum Verdict: Sendable, Equatable {
    /// A valid response, ready to send to the client.
    case answer([UInt8], ResponseCode)
    /// The server failed. Send this response only if all other servers fail too.
    case failure([UInt8], ResponseCode)
    /// The message does not match the query.
    case unrelated
  }

  public let question: DNSQuestion
  /// The largest response that the client accepts, in bytes.
  public let sizeMax: Int
  private let identifier: UInt16
  private let flags: DNSFlags
  private let extensions: EDNSRecord?

  public init(
    _ query: Span<UInt8>, over transport: DNSTransport, udpSizeMax: UInt16 = 1232
  ) throws(DNSError) {
    // `ParsedQuery` does the validation.
    var name = PackedDomainName()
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
        isDNSSECOK: extensions.isDNSSECOK)
    }
  }

  /// Encodes the upstream query with the given transaction ID.
  public func bytes(identifier: UInt16) -> [UInt8] {
    DNSMessage(
      identifier: identifier, flags: flags, questions: [question], extensions: extensions
    ).bytes()
  }

  /// Validates an upstream response against the query and its transaction ID.
  public func evaluate(_ answer: Span<UInt8>, identifier: UInt16) -> Verdict {
    guard answer.count >= 12, UInt16(answer[0]) << 8 | UInt16(answer[1]) == identifier,
      answer[2] & 0xF8 == 0x80
    else { return .unrelated }
    let whole = try? DNSMessage.read(answer)
    // A truncated response may end anywhere and keep its full counts (RFC 2181, section 9).
    let isCut = answer[2] & 0x02 != 0
    guard let message = whole?.0 ?? (isCut ? try? DNSMessage.readHead(answer) : nil) else {
      return .failure(failure(.serverFailure), .serverFailure)
    }
    let isFailure = [1, 2, 4, 5].contains(message.code.rawValue)
    // Error and truncated responses may omit the question.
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

  /// Encodes an error response for the client.
  public func failure(_ code: ResponseCode) -> [UInt8] { reply(code, []) }

  /// Encodes the response for a name that a policy denies, with the error "Blocked" (RFC 8914).
  ///
  /// After REFUSED, musl would abandon its search list and Docker would try its next server.
  public func denial() -> [UInt8] {
    reply(.nameError, .authoritative, options: [EDNSRecord.Option(code: 15, data: [0, 15])])
  }

  private func reply(
    _ code: ResponseCode, _ flags: DNSFlags, options: [EDNSRecord.Option] = []
  ) -> [UInt8] {
    var extensions: EDNSRecord? = extensions
    extensions?.options = options
    return DNSMessage(
      identifier: identifier,
      flags: self.flags.subtracting(.authentic).union(flags).union([.response, .recursionAvailable]
      ),
      code: code, questions: [question], extensions: extensions
    ).bytes()
  }
}
