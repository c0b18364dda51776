// SPDX-License-Identifier: Apache-2.0

// The control plane components that communicate with other hosts: `VTEPController` (static VTEPs),
// `MeshController` (mesh sessions, paths and keys), `IPAMController` (IP address allocation) and
// `DNSController` (DNS records).
