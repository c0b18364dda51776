// SPDX-License-Identifier: Apache-2.0

extension API {
  package static let listAttachments = APIRequest<Void, [AttachmentReport]>(
    .get, "/attachments", input: .empty, output: .json,
    summary: "Lists the attached containers, as `weft ps --json` does.")

  package static let listHostAttachments = APIRequest<Void, [AttachmentReport]>(
    .get, "/attachments/host", input: .empty, output: .json,
    summary: "Lists the host's own attachment; the list is empty without `weft0`.")

  package static let attach = APIRequest<AttachRequest, AttachmentReport>(
    .post, "/attachments", input: .json { _ = try $0.validated() }, output: .json,
    traits: [.cancellable],
    summary: "[Attaches a container](#attaching), or adds addresses. Returns the attachment.",
    waitTime: { .seconds(min(max($0.waitSeconds ?? 0, 0), AttachRequest.waitSecondsMax)) })

  package static let detach = APIRequest<DetachRequest, [AttachmentReport]>(
    .delete, "/attachments", input: .json { _ = try $0.validated() }, output: .json,
    summary: """
      Removes the given addresses, or all. `interface` or `memif` selects one attachment. Returns \
      the attachments with the removed addresses.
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
