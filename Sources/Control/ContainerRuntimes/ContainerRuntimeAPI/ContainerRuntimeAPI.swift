// SPDX-License-Identifier: Apache-2.0

package import HostAPI
package import Inet
@_exported public import APICore

// The requests that concern the containers of Docker and podman, and the formats that the Docker
// proxy and the daemon's driver share, such as `DockerProxyEndpointOptions`.

extension API {
  package static let reserveDockerAddress = APIRequest<AddressReservationRequest, [IPv4Address]>(
    .post, "/docker/reservations", input: .json { try $0.check() }, output: .json,
    summary: """
      Returns the address that a new endpoint of a Docker network is to ask for at each start, or \
      none if Docker accepts no addresses for that network.
      """)

  package static let attachDocker = APIRequest<DockerAttachRequest, AttachmentReport>(
    .post, "/docker/attachments", input: .json { try $0.check() }, output: .json,
    summary: """
      Attaches a Docker container, by name or ID, now and after each start. `hosts` has lines for \
      its `/etc/hosts`. Returns the attachment.
      """)

  package static let detachDocker = APIRequest<DockerAttachRequest, [AttachmentReport]>(
    .delete, "/docker/attachments", input: .json { try $0.check() }, output: .json,
    summary: "Permanently removes the given addresses, or all, from a Docker container.")

  package static let drainDocker = APIRequest<String, [String]>(
    .post, "/docker/drain/{container}", input: .path, output: .json,
    summary: """
      Stops new connections to a Docker container with `weft.service`, and waits a second for the \
      other hosts. Returns the names of the affected services.
      """)

  package static let applyPodmanLabels = APIRequest<PodmanLabelsRequest, [String: String]>(
    .post, "/podman/labels", input: .json { try $0.check() }, output: .json,
    summary: "Applies the [labels](labels.md) of an attached podman container, and returns them.",
    waitTime: { _ in .seconds(PodmanLabelsRequest.lockSecondsMax) })
}
