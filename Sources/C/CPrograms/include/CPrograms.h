// SPDX-License-Identifier: Apache-2.0
//
// The BPF objects built from bpf/, embedded in the binary so that the daemon needs no files on disk
// to load its XDP and tc programs.
#pragma once

#include "cprograms_layout.h"

/// An ELF object in static read-only memory, aligned to 8 bytes.
struct cprograms_object {
  const unsigned char* bytes;
  unsigned long size;
};

/// The object with the program `weft_underlay` and the maps `sockets`, `overlay_addresses` and
/// `security_associations`.
struct cprograms_object cprograms_underlay(void);

/// The object with the program `weft_port` and the maps `sockets` and `missed`.
struct cprograms_object cprograms_port(void);

/// The object with the fast path's tc programs and their maps.
struct cprograms_object cprograms_fastpath(void);

/// The object with the tc program `weft_lanes`.
struct cprograms_object cprograms_lanes(void);
