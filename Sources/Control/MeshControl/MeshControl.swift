// SPDX-License-Identifier: Apache-2.0

// The parts of the control plane that talk to other hosts: `VTEPController` (static VTEPs),
// `MeshController` (mesh sessions, paths and keys), `IPAMController` (IP address allocation) and
// `DNSController` (DNS records).
