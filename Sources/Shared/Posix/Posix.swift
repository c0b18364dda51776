// SPDX-License-Identifier: Apache-2.0

// The system calls on files that several programs need, without Foundation, whose loading would
// dominate the run time of `weft` and `weft-cni`.
//
// `Errno` is a failed call, `FileDescriptor` an owned descriptor, and `Files` has the operations on
// paths. Unlike swift-system's descriptor, `FileDescriptor` closes itself.
