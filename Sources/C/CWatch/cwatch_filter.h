// SPDX-License-Identifier: Apache-2.0 OR GPL-2.0-only OR BSD-2-Clause
//
// The capture filter: a list of locations and a classic BPF interpreter for libpcap programs
// (bpf(4)). Compiled into both workers and tc programs; see cwatch_flows.h for the required
// definitions. Any program is safe: jumps only go forward, and an unknown instruction or
// out-of-bounds load rejects the frame.
#pragma once

#include "cwatch_flows.h"

/// The parameters of a packet capture.
struct cwatch_terms {
  /// The maximum number of bytes captured per frame.
  __u32 snap_length;
  /// The number of locations to capture at. 0 captures every frame on ingress.
  __u32 place_count;
  __u32 places[CWATCH_PLACE_COUNT];
  struct cwatch_instruction program[CWATCH_PROGRAM_LENGTH];
};

/// The state of the classic BPF interpreter.
struct cwatch_machine {
  __u32 next;
  __u32 accumulator;
  __u32 index;
  /// The frame length.
  __u32 length;
  __u32 memory[16];
};

enum { CWATCH_REFUSES, CWATCH_TAKES, CWATCH_GOES_ON };

CWATCH_INLINE int cwatch_names(const volatile struct cwatch_terms* terms, __u32 place) {
  for (__u32 index = 0; index < CWATCH_PLACE_COUNT; index++)
    if (index < terms->place_count && terms->places[index] == place)
      return 1;
  return 0;
}

/// Whether the capture covers this location and direction.
CWATCH_INLINE int cwatch_wants(const struct cwatch_terms* terms, __u32 place, int is_leaving) {
  return terms->place_count ? cwatch_names(terms, place) : !is_leaving;
}

/// Executes an LD or LDX instruction.
CWATCH_INLINE int cwatch_fetch(cwatch_frame* frame, struct cwatch_machine* machine, __u32 code,
                               __u32 constant) {
  __u32 value = 0, mode = code & 0xe0, size = code & 0x18;
  if (mode == 0x00) {
    value = constant;
  } else if (mode == 0x60) {
    value = machine->memory[constant & 15];
  } else if (mode == 0x80) {
    value = machine->length;
  } else {
    __u64 offset = (__u64)constant + (mode == 0x40 ? machine->index : 0);
    if (offset > 0xffff || (size == 0x00   ? cwatch_load(frame, offset, &value, 4)
                            : size == 0x08 ? cwatch_load(frame, offset, &value, 2)
                                           : cwatch_load(frame, offset, &value, 1)))
      return CWATCH_REFUSES;
    value = __builtin_bswap32(value) >> (size == 0x00 ? 0 : size == 0x08 ? 16 : 24);
    // BPF_MSH: the IPv4 header length.
    if (mode == 0xa0)
      value = (value & 15) * 4;
  }
  if (code & 1)
    machine->index = value;
  else
    machine->accumulator = value;
  return CWATCH_GOES_ON;
}

/// Executes an ALU instruction.
CWATCH_INLINE int cwatch_compute(struct cwatch_machine* machine, __u32 operation, __u32 operand) {
  __u32 value = machine->accumulator;
  if (operation > 10 || ((operation == 3 || operation == 9) && !operand))
    return CWATCH_REFUSES;
  machine->accumulator = operation == 0   ? value + operand
                         : operation == 1 ? value - operand
                         : operation == 2 ? value * operand
                         : operation == 3 ? value / operand
                         : operation == 4 ? value | operand
                         : operation == 5 ? value & operand
                         : operation == 6 ? (operand < 32 ? value << operand : 0)
                         : operation == 7 ? (operand < 32 ? value >> operand : 0)
                         : operation == 8 ? -value
                         : operation == 9 ? value % operand
                                          : value ^ operand;
  return CWATCH_GOES_ON;
}

/// Executes the next instruction.
CWATCH_INLINE int cwatch_step(cwatch_frame* frame, const struct cwatch_terms* terms,
                              struct cwatch_machine* machine) {
  __u64 at = machine->next++;
  if (at >= CWATCH_PROGRAM_LENGTH)
    return CWATCH_REFUSES;
  const struct cwatch_instruction* instruction = &terms->program[at];
  __u32 code = instruction->code, constant = instruction->constant, value = machine->accumulator;
  __u32 operand = code & 8 ? machine->index : constant, operation = code >> 4;
  switch (code & 7) {
  case 0:
  case 1:
    return cwatch_fetch(frame, machine, code, constant);
  case 2:
  case 3:
    machine->memory[constant & 15] = code & 1 ? machine->index : value;
    return CWATCH_GOES_ON;
  case 4:
    return cwatch_compute(machine, operation, operand);
  case 5:
    if (operation > 4 || (!operation && constant >= CWATCH_PROGRAM_LENGTH))
      return CWATCH_REFUSES;
    machine->next += !operation ? constant
                     : (operation == 1   ? value == operand
                        : operation == 2 ? value > operand
                        : operation == 3 ? value >= operand
                                         : value & operand)
                         ? instruction->if_true
                         : instruction->if_false;
    return CWATCH_GOES_ON;
  case 6:
    return (code & 0x10 ? value : constant) ? CWATCH_TAKES : CWATCH_REFUSES;
  default:
    if (code & 0x80)
      machine->accumulator = machine->index;
    else
      machine->index = value;
    return CWATCH_GOES_ON;
  }
}
