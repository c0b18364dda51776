// SPDX-License-Identifier: Apache-2.0

internal import CLinux

/// Classifies a netlink message within the response to a request.
package enum NetlinkReplyKind: Equatable, Sendable {
  /// An acknowledgement or the end of a dump.
  case end
  /// An `NLMSG_NOOP` message.
  case nothing
  /// A message with requested data.
  case value

  private static let messageLengthMax = 256

  /// Throws if the message reports an error, including any extended ACK text.
  package init(
    _ reply: NetlinkReply, call: String, subject: String
  ) throws(HostNetworkError) {
    switch Int32(reply.type) {
    case NLMSG_NOOP: self = .nothing
    case NLMSG_OVERRUN: throw .repliesLost(call: call)
    case NLMSG_ERROR, NLMSG_DONE:
      try Self.check(reply, call: call, subject: subject)
      self = .end
    default: self = .value
    }
  }

  /// Throws if the leading errno of an `NLMSG_ERROR` or `NLMSG_DONE` message is non-zero.
  private static func check(
    _ reply: NetlinkReply, call: String, subject: String
  ) throws(HostNetworkError) {
    let isError = Int32(reply.type) == NLMSG_ERROR
    let attribute = NetlinkAttribute(type: 0, payload: reply.payload.prefix(4))
    guard let number = attribute.int32 else {
      // `NLMSG_DONE` may omit the error code.
      guard isError else { return }
      throw .malformedReply(call: call, reason: "an acknowledgement without an error number")
    }
    guard number != 0 else { return }
    guard number < 0, number > -4096 else {
      throw .malformedReply(call: call, reason: "error number \(number)")
    }
    throw .system(
      SystemError(
        call: call, errno: -number, subject: subject,
        detail: isError ? explanation(in: reply) : nil))
  }

  /// The text of an extended acknowledgement, which follows the request's header, or, if the
  /// kernel did not cap the message, the whole request.
  private static func explanation(in reply: NetlinkReply) -> String? {
    guard reply.flags & UInt16(NLM_F_ACK_TLVS) != 0, let header = reply.header(nlmsgerr.self)
    else { return nil }
    var start = MemoryLayout<nlmsgerr>.size
    if reply.flags & UInt16(NLM_F_CAPPED) == 0 {
      let length = (Int(header.msg.nlmsg_len) + 3) & ~3
      start += max(0, length - MemoryLayout<nlmsghdr>.size)
    }
    // A damaged explanation must not hide the error itself.
    let attributes = try? NetlinkAttribute.parse(reply.payload.dropFirst(start), call: "")
    let text = attributes?.first { $0.type == Int(NLMSGERR_ATTR_MSG.rawValue) }?.text
    return text.map { String($0.prefix(messageLengthMax)) }
  }
}
