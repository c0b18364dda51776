// SPDX-License-Identifier: Apache-2.0

#define _GNU_SOURCE
#include "CDPDK.h"

#include <dlfcn.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define FILE_NAME "libweft-dpdk.so"

static const struct weft_dpdk* library;

void cdpdk_find(char* path) {
  const char* chosen = secure_getenv("WEFT_DPDK_LIBRARY");
  if (chosen && *chosen) {
    snprintf(path, PATH_MAX, "%s", chosen);
    return;
  }
  static const char* const places[] = {"/" FILE_NAME, "/../lib/weft/" FILE_NAME};
  ssize_t length = readlink("/proc/self/exe", path, PATH_MAX - 64);
  char* slash = length > 0 ? memrchr(path, '/', (size_t)length) : NULL;
  for (size_t place = 0; slash && place < sizeof places / sizeof *places; place++) {
    strcpy(slash, places[place]);
    if (access(path, F_OK) == 0)
      return;
  }
  snprintf(path, PATH_MAX, "/usr/lib/weft/" FILE_NAME);
}

static const struct weft_dpdk* load(char* sentence) {
  char path[PATH_MAX];
  cdpdk_find(path);
  void* handle = dlopen(path, RTLD_NOW | RTLD_NODELETE);
  if (!handle) {
    snprintf(sentence, WEFT_DPDK_SENTENCE_LENGTH,
             "DPDK needs the package weft-dpdk: install it, or build its library by `make -C dpdk` "
             "and name that in WEFT_DPDK_LIBRARY (%.400s)",
             dlerror());
    return NULL;
  }
  const struct weft_dpdk* found = dlsym(handle, "weft_dpdk");
  if (found && found->version == WEFT_DPDK_VERSION)
    return found;
  snprintf(sentence, WEFT_DPDK_SENTENCE_LENGTH,
           "%.400s is not of this version of weftd; install weft-dpdk in the version of weft, and "
           "restart weftd",
           path);
  return NULL;
}

const struct weft_dpdk* cdpdk_loaded(void) { return __atomic_load_n(&library, __ATOMIC_ACQUIRE); }

const struct weft_dpdk* cdpdk_load(char* sentence) {
  static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
  pthread_mutex_lock(&lock);
  if (!library)
    __atomic_store_n(&library, load(sentence), __ATOMIC_RELEASE);
  const struct weft_dpdk* result = library;
  pthread_mutex_unlock(&lock);
  return result;
}

void cdpdk_enter(struct weft_dpdk_queue* queue, struct weft_dpdk_chunks* chunks) {
  library->enter(queue, chunks);
}

void cdpdk_ask_for_kicks(struct weft_dpdk_queue* queue, bool wants_kicks) {
  library->ask_for_kicks(queue, wants_kicks);
}

void cdpdk_clear_kicks(struct weft_dpdk_queue* queue) { library->clear_kicks(queue); }

bool cdpdk_is_quiet(struct weft_dpdk_queue* queue) { return library->is_quiet(queue); }

uint32_t cdpdk_receive(struct weft_dpdk_queue* queue, struct weft_dpdk_chunks* chunks, void* frames,
                       struct weft_dpdk_offload* offloads, struct weft_dpdk_receipt* receipt) {
  return library->receive(queue, chunks, frames, offloads, receipt);
}

int cdpdk_send(struct weft_dpdk_queue* queue, struct weft_dpdk_chunks* chunks, const void* frames,
               uint32_t count) {
  return library->send(queue, chunks, frames, count);
}

int cdpdk_send_pieces(struct weft_dpdk_queue* queue, struct weft_dpdk_chunks* chunks,
                      const void* pieces, uint32_t count, const struct weft_dpdk_offload* offload) {
  return library->send_pieces(queue, chunks, pieces, count, offload);
}

bool cdpdk_holds_frames(const struct weft_dpdk_queue* queue) {
  return library->holds_frames(queue);
}

void cdpdk_leave(struct weft_dpdk_queue* queue) { library->leave(queue); }
