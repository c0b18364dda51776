// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials

/// A part of a streamed HTTP response.
struct ResponseChunk {
  /// The HTTP status code; 0 until it is received.
  var status: Int
  var bytes: [UInt8]
  var isLast: Bool
  /// The `Retry-After` header (RFC 9110, section 10.2.3); zero if absent.
  var retryAfter: Duration = .zero
}

/// An HTTP request in progress.
protocol HTTPTransfer: AnyObject {
  /// Returns the next part of the response. If `waiting`, blocks for up to a second.
  func next(waiting: Bool) throws(KubeError) -> ResponseChunk
}

/// A Kubernetes `Status` object that reports an error.
struct APIErrorStatus: Decodable {
  struct Details: Decodable { let retryAfterSeconds: UInt32? }

  let code: Int?
  let message: String?
  let details: Details?

  /// The retry delay from the body, since errors within a watch have no headers.
  var retryAfter: Duration { .seconds(details?.retryAfterSeconds ?? 0) }
}

extension HTTPTransfer {
  /// Reads the whole body, starting with `first`. Throws unless the status is 200 or 201.
  func body(from first: ResponseChunk) throws(KubeError) -> Data {
    var (piece, body) = (first, Data(first.bytes))
    while !piece.isLast {
      piece = try next(waiting: true)
      body.append(contentsOf: piece.bytes)
      guard body.count <= KubernetesClient.responseLengthMax else { throw KubernetesClient.tooLong }
    }
    guard piece.status == 200 || piece.status == 201 else {
      let refusal = try? JSONDecoder().decode(APIErrorStatus.self, from: body)
      throw KubeError(
        refusal: piece.status, refusal?.message,
        retryAfter: max(piece.retryAfter, refusal?.retryAfter ?? .zero))
    }
    return body
  }
}
