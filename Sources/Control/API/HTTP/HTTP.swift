// SPDX-License-Identifier: Apache-2.0

// Blocking HTTP/1 for programs that have to start faster than SwiftNIO loads. `HTTPMessageHead` and
// `HTTPBodyParser` find the boundaries of messages, for the Docker proxy and for `HTTPExchange`,
// which sends one request over a `UnixConnection`.
