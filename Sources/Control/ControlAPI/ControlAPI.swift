// SPDX-License-Identifier: Apache-2.0

// What weftd serves on its unix socket: HTTP with JSON, and for Weave's users its text.
//
// `ControlService` is what the daemon can do, as a protocol that the node implements and tests
// fake; `ServiceError` is how it refuses. `ControlServer` puts a service on a socket: `SocketFile`
// takes care of the file, `ControlRoutes` of methods and paths, which `PathPattern` knows, and
// `RequestDecoder` of bodies. What is asked and answered are the values of `Reports`;
// `ControlClient` is the other end. `PortServer` has the same paths at a port of TCP.
//
// `RouterReport` is the mesh in Weave's words, from which come the JSON of its report, as
// `OrderedJSON`, and the texts of `WeaveText`. `MetricsText` has the numbers for Prometheus, and
// `PrometheusText` knows their form.
//
// | method and path        | body            | answer              |
// |------------------------|-----------------|---------------------|
// | GET /status/macs       |                 | `[MACReport]`       |
// | GET /attachments       |                 | `[AttachmentReport]`|
// | GET /attachments/host  |                 | `[AttachmentReport]`|
// | POST /attachments      | `AttachRequest` | `AttachmentReport`  |
// | DELETE /attachments    | `DetachRequest` | `[AttachmentReport]`|
// | POST /trace            | `TraceRequest`  | `TraceReport`       |
// | POST /expose           | `ExposeRequest` | `HolderReport`      |
// | DELETE /expose         | `HideRequest`   | `HolderReport`      |
//
// These paths are Weave's. They answer with JSON if the request says `Accept: application/json`,
// as Weave's `/report` does, and else with Weave's text:
//
// | method and path         | parameters         | JSON                 | text                    |
// |-------------------------|--------------------|----------------------|-------------------------|
// | GET /status             |                    | `StatusReport`       | Weave's overview        |
// | GET /status/connections |                    | `[ConnectionReport]` | a line per connection   |
// | GET /status/peers       |                    | `[MeshPeerReport]`   | lines per peer          |
// | GET /status/targets     |                    | `[String]`           | a line per target       |
// | GET /report             | format, for text   | Weave's report       | by `ReportTemplate`     |
// | POST /connect           | peer..., replace   | nothing              | nothing                 |
// | POST /forget            | peer...            | nothing              | nothing                 |
//
// `GET /metrics` is Weave's too. So are these, about addresses. ID is whoever has them: `_` for one
// without a name, `weave:expose` for the host itself. IP/LENGTH is a subnet to GET or POST, and an
// address to PUT:
//
// | method and path         | parameters         | JSON                 | text                    |
// |-------------------------|--------------------|----------------------|-------------------------|
// | GET /ip                 |                    | all, as Weave does   | the same                |
// | GET /ip/ID              |                    | `[IPv4Prefix]`       | blanks between them     |
// | GET /ip/ID/IP/LENGTH    |                    | `[IPv4Prefix]`       | blanks between them     |
// | POST /ip/ID             | check-alive        | `[IPv4Prefix]`       | one                     |
// | POST /ip/ID/IP/LENGTH   | check-alive        | `[IPv4Prefix]`       | one                     |
// | PUT /ip/ID/IP/LENGTH    | check-alive,       | nothing              | nothing                 |
// |                         | noErrorOnUnknown   |                      |                         |
// | DELETE /ip/ID           |                    | nothing              | nothing                 |
// | DELETE /ip/ID/IP        |                    | nothing              | nothing                 |
// | GET /ring               |                    | nothing              | nothing                 |
// | GET /ipinfo/…           |                    | a text               | it                      |
// | GET /status/ipam        |                    | `AllocationReport`   | a line per host         |
// | DELETE /peer            |                    | `LeaveReport`        | nothing                 |
// | DELETE /peer/PEER       |                    | `TakeoverReport`     | how many                |
// | POST /expose/IP/LENGTH  | skipNAT            | nothing              | nothing                 |
//
// Whoever has to wait for an answer is forgotten when the connection ends; `Caller` sees to it.
//
// Without a mesh, the text of `/status` is that of `weft status`, and the other paths refuse.
// Parameters stand in the query or in a body as forms have it.
//
// Every other answer is an `ErrorReport`, or on Weave's paths, where no JSON is asked for, its
// sentence. The socket's mode is 0600: whoever may open it may do everything, and nobody else gets
// as far as a request.
