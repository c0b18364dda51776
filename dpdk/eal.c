// SPDX-License-Identifier: Apache-2.0
//
// Initialises the DPDK EAL and captures its log. No user-supplied string is passed as an argument.

#include "library.h"

#include <fcntl.h>
#include <glob.h>
#include <rte_eal.h>
#include <rte_errno.h>
#include <rte_log.h>
#include <rte_timer.h>
#include <semaphore.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdio_ext.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

struct weft_dpdk_options eal_options;
bool eal_has_pci, eal_has_huge_pages;

// --- The log
//
// Any thread may log, including a worker, which a guest could make log once per frame. Writers
// therefore take no lock, and DPDK's errors are switched off while their quota is used up.

/// The quota: so many writes to the log's stream per interval. A write is at most one message.
#define LOG_WRITES_MAX 20
#define LOG_INTERVAL_SECONDS 60

static pthread_mutex_t opening_lock = PTHREAD_MUTEX_INITIALIZER;
/// Whether this thread holds `opening_lock`, or starts DPDK for the holder.
static __thread bool is_keeping __attribute__((tls_model("initial-exec")));
/// DPDK's first error messages on that thread, which name the root cause.
static char complaints[280];
/// A non-blocking pipe with the messages of all other threads.
static atomic_int log_reader = -1, log_writer = -1;
static atomic_uint log_write_count;

static void keep_complaint(const char* bytes, size_t length) {
  size_t used = strlen(complaints);
  for (size_t at = 0; at < length && used < sizeof complaints - 3; at++) {
    if (bytes[at] != '\n')
      complaints[used++] = bytes[at] >= ' ' && bytes[at] <= '~' ? bytes[at] : ' ';
    else if (used > 0 && complaints[used - 1] != ' ')
      used += (size_t)sprintf(complaints + used, "; ");
  }
  complaints[used] = 0;
}

/// Returns false if the message is lost.
static bool forward_message(const char* bytes, size_t length) {
  static const char notice[] =
      "\ntoo many messages; the next ones are dropped for up to a minute\n";
  const unsigned earlier = atomic_fetch_add(&log_write_count, 1);
  if (earlier < LOG_WRITES_MAX)
    return write(log_writer, bytes, RTE_MIN(length, (size_t)WEFT_DPDK_SENTENCE_LENGTH)) >= 0;
  rte_log_set_global_level(RTE_LOG_CRIT);
  return earlier == LOG_WRITES_MAX && write(log_writer, notice, sizeof notice - 1) >= 0;
}

static ssize_t write_log(void* unused, const char* bytes, size_t length) {
  if (is_keeping)
    keep_complaint(bytes, length);
  // Print critical messages at once, since the process is about to exit.
  if (rte_log_cur_msg_loglevel() <= (int)RTE_LOG_CRIT)
    return write(STDERR_FILENO, bytes, length) < 0 ? 0 : (ssize_t)length;
  if (!is_keeping)
    forward_message(bytes, length);
  return (ssize_t)length;
}

/// Redirects DPDK's log. Returns false on failure.
static bool open_log(void) {
  int ends[2];
  if (log_reader >= 0)
    return true;
  if (pipe2(ends, O_NONBLOCK | O_CLOEXEC) != 0)
    return false;
  FILE* log = fopencookie(NULL, "w", (cookie_io_functions_t){.write = write_log});
  if (!log) {
    close(ends[0]);
    close(ends[1]);
    return false;
  }
  // Without a buffer, the stream has no state that concurrent writers could damage.
  setvbuf(log, NULL, _IONBF, 0);
  __fsetlocking(log, FSETLOCKING_BYCALLER);
  log_writer = ends[1];
  log_reader = ends[0];
  rte_openlog_stream(log);
  return true;
}

uint32_t eal_read_log(char* text, uint32_t size) {
  static time_t renewal;
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  if (now.tv_sec >= renewal) {
    renewal = now.tv_sec + LOG_INTERVAL_SECONDS;
    log_write_count = 0;
  }
  if (log_write_count <= LOG_WRITES_MAX)
    rte_log_set_global_level(RTE_LOG_ERR);
  const ssize_t length = log_reader < 0 ? 0 : read(log_reader, text, size);
  return length < 0 ? 0 : (uint32_t)length;
}

void eal_begin(void) {
  pthread_mutex_lock(&opening_lock);
  is_keeping = true;
  complaints[0] = 0;
  rte_log_set_global_level(RTE_LOG_ERR);
}

void eal_end(void) {
  is_keeping = false;
  pthread_mutex_unlock(&opening_lock);
}

bool fail(char* sentence, const char* format, ...) {
  va_list arguments;
  va_start(arguments, format);
  vsnprintf(sentence, WEFT_DPDK_SENTENCE_LENGTH, format, arguments);
  va_end(arguments);
  size_t used = strlen(sentence), length = is_keeping ? strlen(complaints) : 0;
  while (length > 0 && strchr("; .", complaints[length - 1]))
    length--;
  if (length > 0)
    snprintf(sentence + used, WEFT_DPDK_SENTENCE_LENGTH - used, " (DPDK: %.*s)", (int)length,
             complaints);
  return false;
}

// --- Device requirements

struct needs {
  bool has_pci, gains_by_huge_pages;
  /// The name of a NIC that uses physical addresses and so needs huge pages, or empty.
  char physical[RTE_ETH_NAME_MAX_LEN];
  uint32_t mebibytes;
};

static struct needs needs_of(const struct weft_dpdk_options* options) {
  // An mbuf of 256 bytes describes each chunk.
  struct needs needs = {.mebibytes =
                            24 + options->worker_count * (2 + options->chunk_count / 4096)};
  char name[RTE_ETH_NAME_MAX_LEN], unwanted[WEFT_DPDK_SENTENCE_LENGTH];
  int length;
  for (const char* rest = options->device_names; sscanf(rest, "%63s%n", name, &length) == 1;
       rest += length) {
    bool is_pci = is_pci_address(name);
    needs.has_pci |= is_pci;
    needs.gains_by_huge_pages |= is_pci;
    bool is_physical = is_pci && pci_access(name, unwanted) == pci_physical_addresses;
    if (is_physical)
      snprintf(needs.physical, sizeof needs.physical, "%s", name);
    bool copies = !is_pci || is_physical || !options->allows_zero_copy;
    // A guest needs no buffers, and 1 MiB describes 12 of QEMU's largest queue pairs.
    bool is_guest = strncmp(name, "net_vhost", strlen("net_vhost")) == 0;
    needs.mebibytes += is_guest ? 1 : options->worker_count * (copies ? 8 : 2);
  }
  // A bond copies, and LACP has buffers of its own.
  needs.mebibytes += options->worker_count * options->member_count * 8;
  return needs;
}

static long read_count(const char* folder, const char* name) {
  char path[128];
  long count = 0;
  snprintf(path, sizeof path, "%s/%s", folder, name);
  FILE* file = fopen(path, "re");
  if (file && fscanf(file, "%ld", &count) != 1)
    count = 0;
  if (file)
    fclose(file);
  return count;
}

/// Returns the unreserved plus overcommittable huge page memory, across all page sizes.
static unsigned long free_huge_mebibytes(void) {
  glob_t found;
  unsigned long kibibytes = 0;
  if (glob("/sys/kernel/mm/hugepages/hugepages-*kB", 0, NULL, &found) != 0)
    return 0;
  for (size_t index = 0; index < found.gl_pathc; index++) {
    const char* folder = found.gl_pathv[index];
    long unused = read_count(folder, "free_hugepages") - read_count(folder, "resv_hugepages");
    long more =
        read_count(folder, "nr_overcommit_hugepages") - read_count(folder, "surplus_hugepages");
    kibibytes += strtoul(strrchr(folder, '-') + 1, NULL, 10) *
                 (unsigned long)(RTE_MAX(unused, 0L) + RTE_MAX(more, 0L));
  }
  globfree(&found);
  return kibibytes / 1024;
}

// --- Starting

struct launch {
  char* arguments[16];
  int count, error;
  /// Posted once `error` is set.
  sem_t done;
};

static void add(struct launch* launch, const char* argument) {
  launch->arguments[launch->count++] = strdup(argument);
}

/// The main lcore: initialises DPDK and then runs the drivers' timers, such as ena's watchdog. DPDK
/// assigns a timer to this lcore if the thread that starts the device is not an lcore.
static void* run(void* argument) {
  struct launch* launch = argument;
  pthread_setname_np(pthread_self(), "weft-dpdk-timer");
  is_keeping = true;
  const int error = rte_eal_init(launch->count, launch->arguments) < 0 ? rte_errno : 0;
  is_keeping = false;
  launch->error = error;
  sem_post(&launch->done);
  while (error == 0) {
    usleep(250 * 1000);
    pthread_mutex_lock(&opening_lock);
    // Does nothing until a driver has initialised the timer library.
    rte_timer_manage();
    pthread_mutex_unlock(&opening_lock);
  }
  return NULL;
}

/// Returns the allowed non-worker cores, or all allowed cores if there are none.
static cpu_set_t other_cores(const struct weft_dpdk_options* options) {
  cpu_set_t all, others;
  CPU_ZERO(&all);
  sched_getaffinity(getpid(), sizeof all, &all);
  others = all;
  for (uint32_t worker = 0; worker < options->worker_count; worker++)
    CPU_CLR(options->cores[worker], &others);
  return CPU_COUNT(&others) > 0 ? others : all;
}

/// Runs rte_eal_init on a separate thread, because it pins its caller and DPDK's threads inherit
/// that thread's affinity and signal mask. Returns an errno.
static int launch_on(cpu_set_t cores, struct launch* launch) {
  int first = 0;
  while (first < CPU_SETSIZE - 1 && !CPU_ISSET(first, &cores))
    first++;
  char argument[32];
  snprintf(argument, sizeof argument, "--lcores=0@%d", first);
  add(launch, argument);

  sigset_t signals;
  sigfillset(&signals);
  sigdelset(&signals, SIGBUS);
  sigdelset(&signals, SIGSEGV);
  pthread_attr_t attributes;
  pthread_attr_init(&attributes);
  pthread_attr_setaffinity_np(&attributes, sizeof cores, &cores);
  pthread_attr_setsigmask_np(&attributes, &signals);
  pthread_t thread;
  sem_init(&launch->done, 0, 0);
  int error = pthread_create(&thread, &attributes, run, launch);
  pthread_attr_destroy(&attributes);
  if (error)
    return error;
  pthread_detach(thread);
  while (sem_wait(&launch->done) != 0)
    continue;
  return launch->error;
}

/// Starts DPDK. Sets `is_final` once rte_eal_init is attempted, since it cannot be retried.
static bool start(const struct weft_dpdk_options* options, bool* is_final, char* sentence) {
  if ((int)options->worker_count >= RTE_MIN(WORKER_COUNT_MAX, RTE_MAX_LCORE))
    return fail(sentence, "DPDK takes fewer than %d workers; name fewer in workers.cores",
                RTE_MIN(WORKER_COUNT_MAX, RTE_MAX_LCORE));
  struct needs needs = needs_of(options);
  uint32_t mebibytes = options->memory_mebibytes ?: RTE_ALIGN_CEIL(needs.mebibytes, 2);
  unsigned long available = free_huge_mebibytes();
  if (needs.physical[0] && options->huge_pages == 0)
    return fail(sentence,
                "%s has no IOMMU before it and needs huge pages; remove dpdk.huge_pages = false, "
                "or bind it to vfio-pci with an IOMMU",
                needs.physical);
  bool is_huge = needs.physical[0] || options->huge_pages > 0 ||
                 (options->huge_pages < 0 && needs.gains_by_huge_pages && available >= mebibytes);
  if (is_huge && available < mebibytes)
    return fail(sentence,
                "DPDK needs %u MiB of huge pages, and %lu MiB are free; raise vm.nr_hugepages by "
                "%lu (pages of 2 MiB)%s",
                mebibytes, available, (mebibytes - available + 1) / 2,
                needs.physical[0] ? "" : ", or set dpdk.huge_pages = false");
  // This heap cannot grow but is allocated lazily, so reserve extra for ports added by a reload.
  if (!is_huge && !options->memory_mebibytes)
    mebibytes += needs.has_pci ? 64 : 256;

  if (!open_log())
    return fail(sentence, "DPDK's log cannot be opened: %s; see to weftd's limits",
                strerror(errno));

  struct launch launch = {0};
  char memory[32];
  snprintf(memory, sizeof memory, "-m%u", mebibytes);
  add(&launch, "weftd");
  add(&launch, memory);
  add(&launch, "--no-telemetry");
  add(&launch, "--log-level=error");
  // Leave no runtime files that the next daemon would have to wait for or remove.
  add(&launch, is_huge ? "--in-memory" : "--no-huge");
  add(&launch, is_huge ? "--single-file-segments" : "--no-shconf");
  add(&launch, needs.physical[0] ? "--iova-mode=pa" : "--iova-mode=va");
  // Allow only a dummy PCI address so that DPDK claims no NICs. Ports are hot-plugged later.
  add(&launch, needs.has_pci ? "-affff:ff:1f.7" : "--no-pci");

  *is_final = true;
  int error = launch_on(other_cores(options), &launch);
  if (error)
    return fail(sentence,
                "DPDK does not start with %u MiB %s huge pages: %s; %s, and restart weftd",
                mebibytes, is_huge ? "of" : "without", rte_strerror(error),
                is_huge ? "see that weftd may use them, or set dpdk.huge_pages = false"
                        : "see to dpdk.memory and to weftd's limits");
  eal_options = *options;
  eal_options.cores = NULL;
  eal_options.device_names = NULL;
  eal_options.memory_mebibytes = mebibytes;
  eal_has_pci = needs.has_pci;
  eal_has_huge_pages = is_huge;
  return true;
}

bool eal_initialise(const struct weft_dpdk_options* options, char* sentence) {
  static bool is_final, is_started;
  static char failure[WEFT_DPDK_SENTENCE_LENGTH];
  eal_begin();
  if (!is_final)
    is_started = start(options, &is_final, failure);
  bool result = is_started;
  memcpy(sentence, failure, sizeof failure);
  eal_end();
  return result;
}
