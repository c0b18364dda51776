// SPDX-License-Identifier: Apache-2.0
//
// Loads, attaches and queries XDP programs. Swift cannot use libbpf's option structs or print
// callback directly.
//
// Functions returning int return 0 or a descriptor on success, and a negated errno on failure.
#pragma once

/// An ELF object with the names of its program and its maps other than `sockets`. `second_map` may
/// be NULL.
struct cxdp_object {
  const void* bytes;
  unsigned long size;
  const char* program;
  const char* map;
  const char* second_map;
};

/// Caller-owned descriptors of a loaded program and its maps. `second_map` is -1 if not requested.
struct cxdp_program {
  int program;
  int sockets;
  int map;
  int second_map;
};

/// An XDP attach mode.
enum cxdp_mode { CXDP_MODE_NONE, CXDP_MODE_NATIVE, CXDP_MODE_GENERIC, CXDP_MODE_OTHER };

/// The program of an interface; `id` is 0 and `mode` CXDP_MODE_NONE if there is none.
struct cxdp_attached {
  unsigned int id;
  enum cxdp_mode mode;
};

/// Loads an object into the kernel.
int cxdp_load_program(const struct cxdp_object* object, struct cxdp_program* loaded);

/// Like `cxdp_load_program`, for AF_XDP sockets without multi-buffer support.
int cxdp_load_program_for_whole_frames(const struct cxdp_object* object,
                                       struct cxdp_program* loaded);

/// Attaches with a BPF link and returns its descriptor. Closing the link's last descriptor detaches
/// the program. Fails with EBUSY or EEXIST if a program is already attached.
int cxdp_link_program(unsigned int interface, int program, enum cxdp_mode mode);

/// Detaches a link's program even if other descriptors of the link are open.
int cxdp_detach_link(int link);

/// Attaches with netlink, so the program persists until `cxdp_detach_program`. Fails unless the
/// current program is `replaced` (-1 for none).
int cxdp_attach_program(unsigned int interface, int program, enum cxdp_mode mode, int replaced);

/// Undoes `cxdp_attach_program`. Fails if a different program is attached.
int cxdp_detach_program(unsigned int interface, int program, enum cxdp_mode mode);

/// Queries an interface's XDP program. A missing interface is reported as having none.
int cxdp_query_program(unsigned int interface, struct cxdp_attached* attached);

/// Parses the 4-byte-aligned netlink response to `cxdp_query_program`. Fails with the response's
/// error, or EBADMSG if it is invalid. Exposed for tests.
int cxdp_read_answer(const void* answer, unsigned long length, unsigned int interface,
                     struct cxdp_attached* attached);

/// Opens a program by its id. Returns its descriptor.
int cxdp_open_program(unsigned int id);

/// Writes the name of a program, at most 15 characters and a zero.
int cxdp_copy_program_name(int program, char name[16]);

/// Returns the program's ID, or 0 on failure.
unsigned int cxdp_program_id(int program);

/// Writes the name of an interface, at most 15 characters and a zero; fails if there is none.
int cxdp_copy_interface_name(unsigned int interface, char name[16]);

/// Sets, removes and reads entries of maps.
int cxdp_set_entry(int map, const void* key, const void* value);
int cxdp_remove_entry(int map, const void* key);
int cxdp_next_key(int map, const void* key, void* next);

/// The sum over all CPUs of the entry 0 of a per-CPU map of 64-bit counters.
int cxdp_sum_counter(int map, unsigned long long* sum);

/// A BPF_PROG_TEST_RUN on one frame of at least 14 bytes. For tests.
struct cxdp_run {
  const void* frame;
  unsigned int size;
  /// The simulated ingress interface, which must be up in native mode, and queue. 0 selects
  /// loopback queue 0.
  unsigned int interface;
  unsigned int queue;
  /// An XDP_ constant, written by the run.
  unsigned int verdict;
};

/// Runs a program once.
int cxdp_run_program(int program, struct cxdp_run* run);

/// Returns libbpf's warnings from this thread's last call, possibly empty. Valid until the next
/// call.
const char* cxdp_warnings(void);

/// The name (`EBUSY`) and the text of an errno; never null.
const char* cxdp_error_name(int number);
const char* cxdp_error_text(int number);
