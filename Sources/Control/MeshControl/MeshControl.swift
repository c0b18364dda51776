// SPDX-License-Identifier: Apache-2.0

// The parts of the control plane that talk to other hosts: `Endpoints` (static VTEPs), `Peers`
// (mesh sessions, paths and keys), `Addresses` (IP address allocation) and `Names` (DNS records).
