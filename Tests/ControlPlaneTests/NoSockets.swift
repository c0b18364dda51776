// SPDX-License-Identifier: Apache-2.0

import Inet
import Mesh
import Transport

/// A transport factory that always throws, for control planes without a mesh.
func noSockets(
  _ address: UnderlaySocketAddress, _ receive: @escaping @Sendable (MeshInput) -> Void
) throws -> any MeshTransport {
  throw TransportError.other("a test has no sockets")
}
