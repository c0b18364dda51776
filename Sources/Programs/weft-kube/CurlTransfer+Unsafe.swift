// SPDX-License-Identifier: Apache-2.0

import CCurl
import FoundationEssentials

/// A libcurl request authenticated with the pod's service account.
///
/// Sound: this object exclusively owns the handle and closes it once. Returned buffers are copied
/// before the next call.
@safe final class CurlTransfer: HTTPTransfer {
  private let handle: OpaquePointer
  /// The API server's base URL.
  private let origin: String

  /// Starts a request, rereading the token and CA certificate because the kubelet rotates them.
  init(_ request: KubernetesClient.Request, origin: String, account: String) throws(KubeError) {
    let words = try SystemCalls.read("\(account)/token").split { !(0x21...0x7E).contains($0) }
    guard words.count == 1, let token = words.first else {
      throw KubeError("\(account)/token contains no token: mount the pod's service account")
    }
    guard
      let handle = unsafe ccurl_open(
        origin + request.path, "\(account)/ca.crt", String(decoding: token, as: UTF8.self),
        request.patch ?? request.post, request.patch != nil, request.seconds)
    else {
      throw KubeError(
        "libcurl cannot create the request: install 7.85 or newer, built with OpenSSL")
    }
    unsafe self.handle = handle
    self.origin = origin
  }

  deinit { unsafe ccurl_close(handle) }

  func next(waiting: Bool) throws(KubeError) -> ResponseChunk {
    let progress = unsafe ccurl_advance(handle, waiting ? 1000 : 0)
    if let failure = unsafe progress.failure {
      let reason = unsafe String(cString: failure)
      throw KubeError(
        "cannot reach the API server at \(origin): \(reason); if this persists, check kube-proxy "
          + "and KUBERNETES_SERVICE_HOST")
    }
    return unsafe ResponseChunk(
      status: progress.status,
      bytes: Array(UnsafeBufferPointer(start: progress.bytes, count: progress.length)),
      isLast: progress.is_over, retryAfter: .seconds(max(progress.retry_after, 0)))
  }

  /// Blocks until a transfer has data, a signal arrives or the timeout expires.
  static func wait(for transfers: [any HTTPTransfer], atMost time: Duration) {
    let handles: [OpaquePointer?] = unsafe transfers.map { unsafe ($0 as? CurlTransfer)?.handle }
      .filter { unsafe $0 != nil }
    let milliseconds = Int32(clamping: Int((time / .milliseconds(1)).rounded(.up)))
    withExtendedLifetime(transfers) {
      unsafe ccurl_wait(handles, handles.count, max(milliseconds, 0))
    }
  }
}
