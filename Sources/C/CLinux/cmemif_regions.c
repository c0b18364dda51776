// SPDX-License-Identifier: Apache-2.0
//
// Maps memif client memory and handles missing pages with a SIGBUS handler. File seals are no
// alternative: DPDK's huge page files have none, and a sealed file still allows hole punching.

#define _GNU_SOURCE
#include "cmemif.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/vfs.h>
#include <unistd.h>

/// 16 regions for each of a worker's 2048 ports.
#define WATCHED_MAX 32768

/// The mapped regions. Slots are modified under `lock`; the signal handler reads without it.
static struct watched {
  /// 0 if the slot is free. Set last and cleared first.
  _Atomic uintptr_t base;
  _Atomic size_t length;
  _Atomic int alarm;
  _Atomic bool is_lost;
} watched[WATCHED_MAX];

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct sigaction former;

/// The fault may occur while the thread sanitizer holds its lock for an atomic access. The handler
/// would then deadlock in instrumented code, or in the sanitizer's wrappers of `mmap` and `write`.
__attribute__((disable_sanitizer_instrumentation)) static void
on_bus_error(int number, siginfo_t* info, void* context) {
  int saved = errno;
  // Only the kernel's signals have an address.
  for (struct watched* one = watched; info->si_code > 0 && one < watched + WATCHED_MAX; one++) {
    uintptr_t base = one->base;
    size_t length = one->length;
    if (!base || (uintptr_t)info->si_addr - base >= length || one->base != base)
      continue;
    if (syscall(SYS_mmap, base, length, (long)(PROT_READ | PROT_WRITE),
                (long)(MAP_FIXED | MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE), -1L, 0L) == -1)
      break;
    one->is_lost = true;
    syscall(SYS_write, one->alarm, &(uint64_t){1}, sizeof(uint64_t));
    errno = saved;
    return;
  }
  // Not in a memif region: defer to the previous signal disposition. A handler may recover, as that
  // of the DPDK library does, so this one stays installed.
  if (former.sa_flags & SA_SIGINFO && former.sa_handler != SIG_DFL) {
    former.sa_sigaction(number, info, context);
    return;
  }
  sigaction(number, &former, NULL);
  if (info->si_code <= 0)
    raise(number);
}

/// Registers a region with the SIGBUS handler. Returns false if the table is full.
static bool watch(struct cmemif_region* region, int alarm) {
  pthread_mutex_lock(&lock);
  struct sigaction action = {.sa_sigaction = on_bus_error, .sa_flags = SA_SIGINFO | SA_ONSTACK};
  struct sigaction present;
  sigaction(SIGBUS, &action, &present);
  if (present.sa_sigaction != on_bus_error)
    former = present;
  unsigned place = 0;
  while (place < WATCHED_MAX && watched[place].base)
    place++;
  if (place < WATCHED_MAX) {
    watched[place].length = region->length;
    watched[place].alarm = alarm;
    watched[place].is_lost = false;
    watched[place].base = (uintptr_t)region->base;
  }
  pthread_mutex_unlock(&lock);
  region->place = place;
  return place < WATCHED_MAX;
}

int cmemif_map(int descriptor, size_t length, int alarm, struct cmemif_region* region) {
  struct statfs system;
  struct stat file;
  // Only tmpfs and hugetlbfs support F_GET_SEALS, which never calls into a file system.
  if (fcntl(descriptor, F_GET_SEALS) < 0)
    return -EMEDIUMTYPE;
  if (fstatfs(descriptor, &system) || fstat(descriptor, &file))
    return -errno;
  if (length == 0 || length > (uint64_t)file.st_size)
    return -ERANGE;
  region->is_huge = system.f_type == HUGETLBFS_MAGIC;
  size_t page = region->is_huge ? (size_t)system.f_bsize : (size_t)getpagesize();
  region->length = (length + page - 1) / page * page;
  region->base =
      mmap(NULL, region->length, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_NORESERVE, descriptor, 0);
  if (region->base == MAP_FAILED)
    return -errno;
  if (watch(region, alarm))
    return 0;
  munmap(region->base, region->length);
  return -ENOMEM;
}

bool cmemif_is_lost(const struct cmemif_region* region) { return watched[region->place].is_lost; }

void cmemif_unmap(const struct cmemif_region* region) {
  pthread_mutex_lock(&lock);
  watched[region->place].base = 0;
  pthread_mutex_unlock(&lock);
  munmap(region->base, region->length);
}
