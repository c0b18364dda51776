// SPDX-License-Identifier: Apache-2.0
//
// Preloaded into a weftd under callgrind. weftd trims its heap once a minute. The first of these
// calls starts the counting, which would slow the join too much. Each later one writes a profile.

#include <stddef.h>
#include <time.h>
#include <valgrind/callgrind.h>

static time_t last;

__attribute__((constructor)) static void begin(void) { last = time(NULL); }

int malloc_trim(size_t pad) {
  static int count;
  (void)pad;
  // The firewall trims too, after a change.
  if (time(NULL) - last < 55)
    return 0;
  last = time(NULL);
  if (count++ == 0) {
    CALLGRIND_START_INSTRUMENTATION;
  } else {
    CALLGRIND_DUMP_STATS;
  }
  return 0;
}
