// SPDX-License-Identifier: Apache-2.0

package import Forwarding
package import HostNetwork
internal import Logging

extension Dependencies {
  /// Returns the listening socket of a memif port, and the client that the previous daemon had
  /// there. Call `inherited.finishMemif` once the port is open.
  ///
  /// `name` is the port's key in `HandedPorts.memif`.
  package func listenForMemif(
    at socket: String, in namespace: String?, named name: String
  ) throws(HostNetworkError) -> (listener: MemifSocket, client: MemifConnection?) {
    let port: ReleasedMemifPort? = inherited.memif(named: name)
    var client: MemifConnection? = port?.client
    if let connection: Int32 = client?.socket, !MemifSocket.isConnection(connection, at: socket) {
      logger.warning(
        "a memif client is disconnected, as it is not at the port's socket",
        metadata: ["socket": "\(socket)"])
      client = nil
    }
    let listener: MemifSocket? = port?.listener.flatMap { MemifSocket(adopting: $0, at: socket) }
    if let listener { return (listener, client) }
    if let client, MemifSocket.isAbstract(socket) {
      return (try MemifSocket.listening(at: socket, beside: client.socket), client)
    }
    return (try host.listen(at: socket, in: namespace), client)
  }
}
