// SPDX-License-Identifier: Apache-2.0

// The server side of weftd's HTTP API (docs/reference/api.md); `APIClient` is the other end.
//
// An `APIRoute` pairs a declared `APIRequest` with its handler. The daemon, a `ControlService`,
// supplies the routes of Weft's own requests; `WeaveAPI` and `HealthProbes` add theirs.
// `APIRequestRouter` finds a request's route by `PathPattern`, and turns a `ServiceError` into a
// response. `ControlServer` listens on the unix socket (`SocketFile`), `TCPAPIServer` on TCP, and
// `WebUIServer` serves the live page; each runs an `HTTPServer`.
//
// `Weave/` has Weave Net's paths, report and templates, and `Metrics/` the text for Prometheus.
