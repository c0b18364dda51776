// SPDX-License-Identifier: Apache-2.0

@_exported public import APICore

// The requests, reports and text of this host's interfaces: `AttachRequest` and `DetachRequest` for
// containers, `ExposeHostRequest` for the host itself, and `UnderlayReport`.

extension API {
  package static let expose = APIRequest<ExposeHostRequest, AddressOwnerReport>(
    .post, "/expose", input: .json { try $0.check() }, output: .json, traits: [.cancellable],
    summary:
      "Gives the host addresses on the overlay, and returns them. Unless `gateway` is false, other "
      + "machines may then route through the host.")

  package static let hide = APIRequest<UnexposeHostRequest, AddressOwnerReport>(
    .delete, "/expose", input: .json { try $0.check() }, output: .json,
    summary: "Removes the given addresses, or all, from the host, and returns them.")

  package static let listAttachments = APIRequest<Void, [AttachmentReport]>(
    .get, "/attachments", input: .empty, output: .json,
    summary: "Lists the attached containers, as `weft ps --json` does.")

  package static let listAllAttachments = APIRequest<Void, [AttachmentReport]>(
    .get, "/attachments/all", input: .empty, output: .json,
    summary: "Lists the attached containers, and the addresses that stopped ones will get back.")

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
      Removes the given addresses, or all. `interface`, `memif` or `vhost` selects one attachment. \
      Returns the attachments with the removed addresses.
      """)
}
