// SPDX-License-Identifier: Apache-2.0
//
// Survives the removal of a NIC that is bound to uio. VFIO waits until the NIC is closed, but with
// uio the kernel revokes the mappings of its BARs at once, and a register access raises SIGBUS.
//
// The same handler serves guests whose shared memory has shrunk.
//
// DPDK's own handler (rte_dev_hotplug_handle_enable) cannot chain to the one for memif regions.

#include "library.h"

#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#define BAR_COUNT 6

/// The mapped BARs of each port.
static struct bar {
  _Atomic uintptr_t start;
  /// 0 in an unused entry.
  _Atomic uintptr_t end;
} bars[RTE_MAX_ETHPORTS][BAR_COUNT];

static struct sigaction previous;

/// Replaces the BAR that contains `address` with zero pages. Returns false if there is none.
static bool replace_bar(uintptr_t address) {
  for (int id = 0; id < RTE_MAX_ETHPORTS; id++)
    for (int index = 0; index < BAR_COUNT; index++) {
      const uintptr_t end = bars[id][index].end, start = bars[id][index].start;
      if (address >= start && address < end)
        return mmap((void*)start, end - start, PROT_READ | PROT_WRITE,
                    MAP_FIXED | MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0) != MAP_FAILED;
    }
  return false;
}

static void on_bus_error(int number, siginfo_t* info, void* context) {
  // The previous handler may have been reinstalled since, and then chains back to this one.
  static __thread bool is_chaining __attribute__((tls_model("initial-exec")));
  // Only the kernel's signals have an address.
  if (info->si_code > 0 && replace_bar((uintptr_t)info->si_addr))
    return;
  if (info->si_code == BUS_ADRERR && guest_replace_page((uintptr_t)info->si_addr))
    return;
  if (previous.sa_flags & SA_SIGINFO && previous.sa_handler != SIG_DFL && !is_chaining) {
    is_chaining = true;
    previous.sa_sigaction(number, info, context);
    is_chaining = false;
  } else {
    signal(number, SIG_DFL);
    raise(number);
  }
}

void bus_errors_handle(void) {
  static bool is_installed;
  struct sigaction action = {.sa_sigaction = on_bus_error, .sa_flags = SA_SIGINFO | SA_ONSTACK};
  if (!is_installed)
    is_installed = sigaction(SIGBUS, &action, &previous) == 0;
}

void bars_watch(const struct weft_dpdk_port* port) {
  FILE* maps = fopen("/proc/self/maps", "re");
  if (!maps)
    return;
  char file[RTE_ETH_NAME_MAX_LEN + 16], *line = NULL;
  snprintf(file, sizeof file, "/%s/resource", port->name);
  int count = 0;
  for (size_t capacity = 0; count < BAR_COUNT && getline(&line, &capacity, maps) > 0;) {
    uintptr_t start, end;
    if (!strstr(line, file) || sscanf(line, "%" SCNxPTR "-%" SCNxPTR, &start, &end) != 2)
      continue;
    bars[port->id][count].start = start;
    bars[port->id][count++].end = end;
  }
  free(line);
  fclose(maps);
  if (count > 0)
    bus_errors_handle();
}

void bars_unwatch(const struct weft_dpdk_port* port) {
  for (int index = 0; index < BAR_COUNT; index++)
    bars[port->id][index].end = 0;
}
