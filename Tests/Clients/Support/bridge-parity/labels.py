# SPDX-License-Identifier: Apache-2.0
"""What docs/reference/labels.md says that labels allow. All connections are to TCP port 80."""

from model import EXTERNAL_ADDRESS, EXTERNAL_NAME, Service, Site
from survey import Question


def entries(service: Service, key: str) -> list[str]:
    """Without the label, everything is allowed."""
    return service.networked.labels.get(key, "*").split(", ")


def peers(service: Service, key: str) -> set[str]:
    return {peer for peer, _, ports in (entry.partition(":") for entry in entries(service, key))
            if ports in ("", "80", "79-80")}


def restricts_names(client: Service) -> bool:
    return not may_resolve_external_name(client, "unlisted.example")


def may_resolve_external_name(client: Service, name: str) -> bool:
    listed = entries(client, "weft.egress")
    servers = {entry.partition(":")[0] for entry in listed}
    if EXTERNAL_NAME in servers:
        return name == EXTERNAL_NAME or "*" in listed
    return bool(servers & {EXTERNAL_ADDRESS, "*"})


def may_connect(site: Site, question: Question) -> bool | None:
    """None if the labels leave it open."""
    client = site.service_of(question.client).networked
    servers = peers(client, "weft.egress")
    if not question.network:
        if servers & {"*", EXTERNAL_ADDRESS}:
            return True
        # That depends on the answer of the client's name server, and on which comes first.
        return None if EXTERNAL_NAME in servers else False
    server = site.service_of(question.subject)
    # A sidecar has the number of its owner.
    if question.subject == f"{client.key}#{question.client.partition('#')[2]}":
        return True
    if server is client and "#" not in question.subject:
        # The service may choose the client itself.
        return None
    return bool(servers & {"*", *server.names_in(question.network)}
                and peers(server, "weft.allow") & {"*", *client.names_in(question.network)})
