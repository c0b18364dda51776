// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials

/// What has arrived of an answer.
struct ResponseChunk {
  /// The status of HTTP; 0 until it is known.
  var status: Int
  var bytes: [UInt8]
  var isLast: Bool
  /// The field `Retry-After` (RFC 9110, section 10.2.3); zero without one.
  var retryAfter: Duration = .zero
}

/// A request that is under way.
protocol HTTPTransfer: AnyObject {
  /// More of the answer; if it is to wait for that, then a second at most.
  func next(waiting: Bool) throws(KubeError) -> ResponseChunk
}

/// What the API server says instead of an answer.
struct APIErrorStatus: Decodable {
  struct Details: Decodable { let retryAfterSeconds: UInt32? }

  let code: Int?
  let message: String?
  let details: Details?

  /// What it says of that; inside of a watch there are no header fields.
  var retryAfter: Duration { .seconds(details?.retryAfterSeconds ?? 0) }
}

extension HTTPTransfer {
  /// The whole body, from the first piece on; throws if it is a refusal.
  func body(from first: ResponseChunk) throws(KubeError) -> Data {
    var (piece, body) = (first, Data(first.bytes))
    while !piece.isLast {
      piece = try next(waiting: true)
      body.append(contentsOf: piece.bytes)
      guard body.count <= KubernetesClient.responseLengthMax else { throw KubernetesClient.tooLong }
    }
    guard piece.status == 200 else {
      let refusal = try? JSONDecoder().decode(APIErrorStatus.self, from: body)
      throw KubeError(
        refusal: piece.status, refusal?.message,
        retryAfter: max(piece.retryAfter, refusal?.retryAfter ?? .zero))
    }
    return body
  }
}
