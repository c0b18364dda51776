// SPDX-License-Identifier: Apache-2.0

#include "cprobe.h"

uint64_t cprobe_spend_cycles(uint64_t count) {
  uint64_t sum = 0, step = 1;
  // Add a register, because CPUs can fold additions of constants.
  __asm__ volatile("" : "+r"(step));
  for (uint64_t round = 0; round < count / 32; round++) {
#pragma unroll
    for (int addition = 0; addition < 32; addition++) {
      sum += step;
      __asm__ volatile("" : "+r"(sum));
    }
  }
  return sum;
}
