// SPDX-License-Identifier: Apache-2.0

/// An error in the form of Docker's API: from Docker, or from the proxy to a Docker client.
package struct DockerError: Error {
  /// The HTTP status code.
  package let status: Int
  /// Docker clients show this message verbatim.
  package let message: String
  /// Whether connecting to Docker's Unix socket failed with `ENOENT` or `ECONNREFUSED`. After a
  /// timeout or an HTTP error Docker may be running, so a message must not advise starting Docker.
  package let hasNoListener: Bool

  package init(_ status: Int, _ message: String, hasNoListener: Bool = false) {
    self.status = status
    self.message = message
    self.hasNoListener = hasNoListener
  }
}
