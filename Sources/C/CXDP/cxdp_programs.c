// SPDX-License-Identifier: Apache-2.0
#define _GNU_SOURCE
#include "cxdp_programs.h"

#include <bpf/bpf.h>
#include <bpf/libbpf.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/if_link.h>
#include <net/if.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "../CPrograms/include/cprograms_layout.h"
#include "cxdp_query.h"

// libbpf's print callback is process-wide, so warnings are collected per thread.
static _Thread_local char warnings[2048];

static int keep_warning(enum libbpf_print_level level, const char* format, va_list arguments) {
  if (level != LIBBPF_WARN)
    return 0;
  size_t used = strlen(warnings);
  vsnprintf(warnings + used, sizeof(warnings) - used, format, arguments);
  return 0;
}

static void set_print(void) { libbpf_set_print(keep_warning); }

// Prepares for a libbpf call: redirects its logging and clears previous warnings.
static void begin_call(void) {
  static pthread_once_t once = PTHREAD_ONCE_INIT;
  pthread_once(&once, set_print);
  warnings[0] = '\0';
}

const char* cxdp_warnings(void) { return warnings; }

// Duplicates a descriptor so that it outlives its libbpf object.
static int duplicate(int descriptor) {
  if (descriptor < 0)
    return -ENOENT;
  int copy = fcntl(descriptor, F_DUPFD_CLOEXEC, 3);
  return copy < 0 ? -errno : copy;
}

// Duplicates a map's descriptor. Returns -1 if `name` is NULL.
static int map_descriptor(struct bpf_object* opened, const char* name) {
  return name ? duplicate(bpf_object__find_map_fd_by_name(opened, name)) : -1;
}

// Duplicates all descriptors. On failure, keeps none and returns the first error.
static int take_descriptors(struct bpf_object* opened, const struct cxdp_object* object,
                            struct cxdp_program* loaded) {
  struct bpf_program* program = bpf_object__find_program_by_name(opened, object->program);
  int descriptors[4] = {
      duplicate(program ? bpf_program__fd(program) : -1),
      map_descriptor(opened, "sockets"),
      map_descriptor(opened, object->map),
      map_descriptor(opened, object->second_map),
  };
  int error = 0;
  for (int index = object->second_map ? 3 : 2; index >= 0; index--)
    error = descriptors[index] < 0 ? descriptors[index] : error;
  for (int index = 0; error && index < 4; index++)
    if (descriptors[index] >= 0)
      close(descriptors[index]);
  if (!error)
    *loaded = (struct cxdp_program){descriptors[0], descriptors[1], descriptors[2], descriptors[3]};
  return error;
}

// Sets `pieces`, a program's only constant, and enables multi-buffer XDP if supported.
static int tell_of_pieces(struct bpf_object* opened, enum cprograms_pieces pieces) {
  struct bpf_program* program;
  if (pieces != CPROGRAMS_PIECES_UNKNOWN)
    bpf_object__for_each_program(program, opened)
        bpf_program__set_flags(program, BPF_F_XDP_HAS_FRAGS);
  struct bpf_map* constants = bpf_object__find_map_by_name(opened, ".rodata");
  unsigned int value = pieces;
  return constants ? bpf_map__set_initial_value(constants, &value, sizeof value) : 0;
}

// Checks that enough file descriptors are free to load a program.
//
// libbpf caches its feature probes per process. A probe that fails for lack of descriptors would
// make every later load fail.
static int check_free_descriptors(void) {
  enum { needed = 16 };
  int descriptors[needed];
  int count = 0, error = 0;
  while (count < needed && !error) {
    int descriptor = open("/dev/null", O_RDONLY | O_CLOEXEC);
    if (descriptor < 0)
      error = -errno;
    else
      descriptors[count++] = descriptor;
  }
  while (count > 0)
    close(descriptors[--count]);
  return error;
}

static int load_with(const struct cxdp_object* object, struct cxdp_program* loaded,
                     enum cprograms_pieces pieces) {
  begin_call();
  int shortage = check_free_descriptors();
  if (shortage)
    return shortage;
  LIBBPF_OPTS(bpf_object_open_opts, options, .object_name = "weft");
  struct bpf_object* opened = bpf_object__open_mem(object->bytes, object->size, &options);
  if (!opened)
    return -errno;
  int error = tell_of_pieces(opened, pieces);
  if (!error)
    error = bpf_object__load(opened);
  if (!error)
    error = take_descriptors(opened, object, loaded);
  bpf_object__close(opened);
  return error;
}

// Retries without BPF_F_XDP_HAS_FRAGS on older kernels, detected by a helper added with that flag.
static int load(const struct cxdp_object* object, struct cxdp_program* loaded,
                enum cprograms_pieces pieces) {
  int error = load_with(object, loaded, pieces);
  if (error == -EINVAL &&
      libbpf_probe_bpf_helper(BPF_PROG_TYPE_XDP, BPF_FUNC_xdp_get_buff_len, NULL) == 0)
    return load_with(object, loaded, CPROGRAMS_PIECES_UNKNOWN);
  return error;
}

int cxdp_load_program(const struct cxdp_object* object, struct cxdp_program* loaded) {
  return load(object, loaded, CPROGRAMS_PIECES_TAKEN);
}

int cxdp_load_program_for_whole_frames(const struct cxdp_object* object,
                                       struct cxdp_program* loaded) {
  return load(object, loaded, CPROGRAMS_PIECES_LOST);
}

static unsigned int mode_flag(enum cxdp_mode mode) {
  return mode == CXDP_MODE_NATIVE ? XDP_FLAGS_DRV_MODE : XDP_FLAGS_SKB_MODE;
}

int cxdp_link_program(unsigned int interface, int program, enum cxdp_mode mode) {
  begin_call();
  LIBBPF_OPTS(bpf_link_create_opts, options, .flags = mode_flag(mode));
  return bpf_link_create(program, (int)interface, BPF_XDP, &options);
}

int cxdp_detach_link(int link) {
  begin_call();
  return bpf_link_detach(link);
}

int cxdp_attach_program(unsigned int interface, int program, enum cxdp_mode mode, int replaced) {
  begin_call();
  if (replaced < 0)
    return bpf_xdp_attach((int)interface, program, mode_flag(mode) | XDP_FLAGS_UPDATE_IF_NOEXIST,
                          NULL);
  LIBBPF_OPTS(bpf_xdp_attach_opts, options, .old_prog_fd = replaced);
  return bpf_xdp_attach((int)interface, program, mode_flag(mode) | XDP_FLAGS_REPLACE, &options);
}

int cxdp_detach_program(unsigned int interface, int program, enum cxdp_mode mode) {
  begin_call();
  LIBBPF_OPTS(bpf_xdp_attach_opts, options, .old_prog_fd = program);
  return bpf_xdp_detach((int)interface, mode_flag(mode) | XDP_FLAGS_REPLACE, &options);
}

int cxdp_query_program(unsigned int interface, struct cxdp_attached* attached) {
  begin_call();
  return cxdp_ask_kernel(interface, attached);
}

int cxdp_open_program(unsigned int id) {
  begin_call();
  return bpf_prog_get_fd_by_id(id);
}

static int program_information(int program, struct bpf_prog_info* information) {
  begin_call();
  unsigned int size = sizeof(*information);
  memset(information, 0, size);
  return bpf_obj_get_info_by_fd(program, information, &size);
}

int cxdp_copy_program_name(int program, char name[16]) {
  struct bpf_prog_info information;
  int error = program_information(program, &information);
  if (!error)
    snprintf(name, 16, "%s", information.name);
  return error;
}

unsigned int cxdp_program_id(int program) {
  struct bpf_prog_info information;
  return program_information(program, &information) ? 0 : information.id;
}

int cxdp_copy_interface_name(unsigned int interface, char name[16]) {
  return if_indextoname(interface, name) ? 0 : -errno;
}

int cxdp_set_entry(int map, const void* key, const void* value) {
  begin_call();
  return bpf_map_update_elem(map, key, value, BPF_ANY);
}

int cxdp_remove_entry(int map, const void* key) {
  begin_call();
  return bpf_map_delete_elem(map, key);
}

int cxdp_next_key(int map, const void* key, void* next) {
  begin_call();
  return bpf_map_get_next_key(map, key, next);
}

int cxdp_sum_counter(int map, unsigned long long* sum) {
  begin_call();
  int count = libbpf_num_possible_cpus();
  if (count < 0)
    return count;
  // The kernel writes 8 bytes per possible CPU.
  unsigned long long* values = calloc((size_t)count, sizeof(*values));
  if (!values)
    return -ENOMEM;
  unsigned int first = 0;
  int error = bpf_map_lookup_elem(map, &first, values);
  *sum = 0;
  for (int index = 0; !error && index < count; index++)
    *sum += values[index];
  free(values);
  return error;
}

int cxdp_run_program(int program, struct cxdp_run* run) {
  begin_call();
  struct xdp_md context = {
      .data_end = run->size,
      .ingress_ifindex = run->interface,
      .rx_queue_index = run->queue,
  };
  LIBBPF_OPTS(bpf_test_run_opts, options, .data_in = run->frame, .data_size_in = run->size,
              .ctx_in = &context, .ctx_size_in = sizeof(context), .repeat = 1);
  int error = bpf_prog_test_run_opts(program, &options);
  run->verdict = options.retval;
  return error;
}

const char* cxdp_error_name(int number) {
  const char* name = strerrorname_np(number);
  return name ? name : "errno";
}

const char* cxdp_error_text(int number) {
  const char* text = strerrordesc_np(number);
  return text ? text : "unknown error";
}
