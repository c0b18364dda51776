// SPDX-License-Identifier: Apache-2.0

// `DNSController` joins the parts: `LocalNameKeeper` has this host's names, `NameGossiper` and
// `RemoteNameKeeper` those of other hosts, and `DNSServerDriver` passes each new table to
// the `NameServer`. `DNSClientProfileBuilder` decides what each container may resolve, and
// `ResolverAddressBinder` chooses the addresses to listen on.
