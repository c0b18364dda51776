// SPDX-License-Identifier: Apache-2.0

// The components that connect this host to others. `MeshController` runs the mesh state machine and
// installs its paths and keys, `MembershipController` admits and removes hosts, and
// `VTEPController` resolves the paths to statically configured VTEPs.
