// SPDX-License-Identifier: Apache-2.0

// The server side of weftd's HTTP API (docs/reference/api.md); `APIClient` is the other end.
//
// The daemon, a `ControlService`, supplies the `APIRoute`s of Weft's own requests; `WeaveAPI` and
// `HealthProbes` add theirs. `APIRequestRouter` finds a request's route by `PathPattern`, and turns
// a `ServiceError` into a response. `ControlServer` listens on the unix socket (`SocketFile`), and
// `TCPAPIServer` on TCP. Weave/ has Weave Net's paths, report and templates.
