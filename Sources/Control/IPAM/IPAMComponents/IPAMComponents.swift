// SPDX-License-Identifier: Apache-2.0

// `IPAMController` runs the address allocator: it gossips and stores its state, and releases the
// `AddressLeases` of containers that are gone. `NetworkController` (Networks/) agrees with the
// other hosts on the subnets of named networks.
