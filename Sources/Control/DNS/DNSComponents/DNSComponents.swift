// SPDX-License-Identifier: Apache-2.0

// `DNSController` keeps the names of local containers, gossips them, and passes each new table to
// the `NameServer`. `DNSClientProfileBuilder` decides what each container may resolve, and
// `ResolverAddressBinder` chooses the addresses to listen on.
