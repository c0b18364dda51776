// SPDX-License-Identifier: Apache-2.0

package import FoundationEssentials
@_exported public import APICore

// `StatusReport` combines the reports of all features, for `weft status`, `weft top` and the
// metrics. The module also declares the health probes and `weft trace`.

extension API {
  package static let status = APIRequest<Void, StatusReport>(
    .get, "/status", input: .empty, output: .json, traits: [.weave, .readOnly],
    summary: "Returns the daemon's status.")

  package static let briefStatus = APIRequest<Void, BriefStatusReport>(
    .get, "/status/brief", input: .empty, output: .json, traits: [.readOnly],
    summary: "Returns the problems and a few counts, as `weft status --all-hosts` shows them.")

  package static let report = APIRequest<[String], String>(
    .get, "/report", input: .values(of: "format"), output: .text, traits: [.weave, .readOnly],
    summary: "Returns Weave's report as JSON, or rendered by the Go template in `format`.")

  package static let metrics = APIRequest<Void, Data>(
    .get, "/metrics", input: .empty, output: .bytes("text/plain; version=0.0.4; charset=utf-8"),
    traits: [.readOnly],
    summary: "Returns the [metrics](#metrics).")

  package static let trace = APIRequest<TraceRequest, TraceReport>(
    .post, "/trace", input: .json { _ = try $0.validated() }, output: .json, traits: [.cancellable],
    summary: "Traces the next frames, as `weft trace --json` does. One trace runs at a time.",
    waitTime: { .seconds(min(max($0.seconds ?? TraceRequest.defaultSeconds, 0), 60)) })

  package static let liveness = APIRequest<Void, String>(
    .get, "/livez", input: .empty, output: .text, traits: [.readOnly],
    summary: "Returns `ok`, or 503 if a worker is stuck.")

  package static let readiness = APIRequest<Void, String>(
    .get, "/readyz", input: .empty, output: .text, traits: [.readOnly],
    summary: "Returns `ok`, or 503 and the reason if a new container would have no network.")

  package static let rolloutReadiness = APIRequest<Void, String>(
    .get, "/readyz/rollout", input: .empty, output: .text, traits: [.readOnly],
    summary: "Like `/readyz`, but also returns `ok` while the subnet is full.")

  package static let kubernetesReadiness = APIRequest<Void, String>(
    .get, "/readyz/kubernetes", input: .empty, output: .text, traits: [.readOnly],
    summary: "Returns `ok`, or 503 and the reason if `weft-kube` is not watching the cluster.")
}
