// SPDX-License-Identifier: Apache-2.0
//
// Measures core-to-core latency. In a VM it varies with vCPU placement and affects all
// shared-memory throughput.

#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#include "load.h"

#include <pthread.h>
#include <sched.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdlib.h>

/// Use many cache lines, because latency also depends on a line's slice of the shared cache.
enum { LINES = 33, TURNS = 32 };

static struct {
  /// On a cache line of its own.
  _Alignas(128) atomic_uint turn;
} lines[LINES];
static sem_t is_asked;
static bool is_started;

void load_pin(int core) {
  cpu_set_t set;
  CPU_ZERO(&set);
  CPU_SET(core, &set);
  if (pthread_setaffinity_np(pthread_self(), sizeof set, &set) != 0)
    load_fail("core %d cannot be used", core);
}

/// Ping-pongs a cache line, incrementing its counter whenever it has the given parity.
static void exchange(int line, unsigned parity) {
  for (int turn = 0; turn < TURNS; turn++) {
    unsigned seen;
    do
      seen = atomic_load_explicit(&lines[line].turn, memory_order_acquire);
    while (seen % 2 != parity);
    atomic_store_explicit(&lines[line].turn, seen + 1, memory_order_release);
  }
}

static void* answer(void* core) {
  load_pin((int)(intptr_t)core);
  // Preempt the switch, which spins on this core. A failure only delays the first reply.
  pthread_setschedparam(pthread_self(), SCHED_FIFO, &(struct sched_param){.sched_priority = 1});
  for (;;) {
    if (sem_wait(&is_asked) != 0)
      continue;
    for (int line = 0; line < LINES; line++)
      exchange(line, 1);
  }
  return NULL;
}

void load_start_probe(int core) {
  pthread_t thread;
  if (sem_init(&is_asked, 0, 0) != 0 ||
      pthread_create(&thread, NULL, answer, (void*)(intptr_t)core) != 0)
    load_fail("no thread can be started on core %d", core);
  is_started = true;
}

static int compare(const void* one, const void* other) {
  uint64_t first = *(const uint64_t*)one, second = *(const uint64_t*)other;
  return (first > second) - (first < second);
}

unsigned load_distance(void) {
  if (!is_started)
    return 0;
  uint64_t times[LINES];
  sem_post(&is_asked);
  for (int line = 0; line < LINES; line++) {
    uint64_t begun = load_now();
    exchange(line, 0);
    times[line] = load_now() - begun;
  }
  qsort(times, LINES, sizeof *times, compare);
  return (unsigned)(times[LINES / 2] / (2 * TURNS));
}
