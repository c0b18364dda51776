// SPDX-License-Identifier: Apache-2.0

// A socket before Docker's, by which a plain `docker run` puts its container on the overlay.
//
// `ProxyServer` admits whom Docker's own socket admits, and has a process for each connection.
// There a `ProxySession` passes requests and answers on, by a `StreamRelay` for each direction. It
// reads only where a message ends (`HTTPMessageHead`, `HTTPBodyParser`); bodies go from socket to
// socket by splice(2).
//
// One request is changed, that which creates a container (`CreateRequest`). `CreateInterceptor`
// gives the container Weft's resolver, and before the answer is passed on connects it with the
// `ProxyNetwork`. From then on Docker itself asks weftd's driver at each start, so that the proxy
// keeps no state and a container does not need it again.
//
// It is a part of `weft`, not of weftd: connections outlast the daemon's restarts and upgrades.
