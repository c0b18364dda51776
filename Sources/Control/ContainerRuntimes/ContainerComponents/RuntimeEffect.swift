// SPDX-License-Identifier: Apache-2.0

package import APICore
package import ContainerRuntimeAPI
package import HostAPI
package import Inet

/// Work for Docker's adapter. podman is never asked to do anything.
package enum RuntimeEffect: Sendable {
  /// The result goes to `DockerContainers.finishInspection`.
  case inspect(id: String)
  /// The result goes to `DockerContainers.finishCommand`.
  case command(RuntimeCommand, id: String)
  /// The result goes to `DockerContainers.finishAttachment`.
  case attach(AttachRequest, id: String)
  case editHosts(HostsEdit)
  /// The container has changed for the cluster's Docker socket.
  case relist(id: String, isStopping: Bool)
  /// Time to look at what sends no events.
  case audit
}

/// A change to a container in Docker.
package enum RuntimeCommand: Sendable {
  case start
  /// Replaces the mark of an endpoint, unless the container runs.
  case mark(network: String, name: String, IPv4Address?)
  /// Replaces or removes the endpoint on the proxy's network.
  case renewProxyEndpoint(DockerProxyEndpointOptions?, disconnectsFirst: Bool)
}

/// What Docker's stream of events tells. Containers are named by short ID.
package enum RuntimeEvent: Sendable {
  /// The stream was opened, and these containers exist. Earlier events may have been missed.
  case connected([String])
  case disconnected
  case changed(String)
  case signalled(String, signal: String)
  case exited(String)
}

/// A change to a container's own entries in its /etc/hosts.
package struct HostsEdit: Sendable {
  enum Change {
    case map([IPv4Address], more: [String])
    case remove(Set<IPv4Address>)
  }

  package let fullID: String
  package let file: DockerHostsFile
  let change: Change

  package func apply(to text: String) -> String {
    switch change {
    case .map(let addresses, let more): file.text(text, addresses, more: more)
    case .remove(let addresses): file.text(text, without: addresses)
    }
  }
}

/// Takes the answer to a request, at once or in a later turn.
package typealias Reply<Value> = (Result<Value, ServiceError>) -> Void
