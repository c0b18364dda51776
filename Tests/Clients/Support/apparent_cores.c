// SPDX-License-Identifier: Apache-2.0
//
// A mock of a large server, for LD_PRELOAD. The process sees APPARENT_CORES cores, and pinning has
// no effect. With WORKER_GROUPS, the worker of core N joins the cgroup v1 WORKER_GROUPS-N, whose
// quota makes it a slow core. That shows how work is divided, and nothing about caches or NICs.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

int sched_getaffinity(pid_t thread, size_t size, cpu_set_t* set) {
  CPU_ZERO_S(size, set);
  for (int core = atoi(getenv("APPARENT_CORES")); core > 0; core--)
    CPU_SET_S(core - 1, size, set);
  return 0;
}

int sched_setaffinity(pid_t thread, size_t size, const cpu_set_t* set) { return 0; }

int pthread_attr_setaffinity_np(pthread_attr_t* attributes, size_t size, const cpu_set_t* set) {
  return 0;
}

int pthread_setname_np(pthread_t thread, const char* name) {
  int core;
  clockid_t clock;
  if (getenv("WORKER_GROUPS") && sscanf(name, "weft-worker-%d", &core) == 1) {
    char path[256];
    snprintf(path, sizeof path, "%s-%d/tasks", getenv("WORKER_GROUPS"), core);
    FILE* tasks = fopen(path, "w");
    // A thread's clock ID contains the thread's ID.
    if (!tasks || pthread_getcpuclockid(thread, &clock) ||
        fprintf(tasks, "%d", ~(clock >> 3)) < 0 || fclose(tasks))
      abort();
  }
  return ((__typeof__(pthread_setname_np)*)dlsym(RTLD_NEXT, "pthread_setname_np"))(thread, name);
}
