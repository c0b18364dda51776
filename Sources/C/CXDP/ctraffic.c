// SPDX-License-Identifier: Apache-2.0

#include "ctraffic.h"

#include <errno.h>
#include <linux/pkt_sched.h>
#include <linux/rtnetlink.h>
#include <net/if.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

// The filter's handle is "weft" in ASCII.
#define PLACE_AT(number) .handle = 0x77656674, .priority = number
#define PLACE PLACE_AT(CTRAFFIC_PORT_PRIORITY)
// An ingress qdisc, unlike clsact, puts both directions in one list, so the places must differ.
#define EGRESS_PLACE PLACE_AT(8)
#define HOOK(name, interface)                                                                      \
  LIBBPF_OPTS(bpf_tc_hook, name, .ifindex = interface, .attach_point = BPF_TC_INGRESS)

int ctraffic_attach(int interface, int program, unsigned priority) {
  HOOK(hook, interface);
  int error = bpf_tc_hook_create(&hook);
  if (error && error != -EEXIST)
    return error;
  LIBBPF_OPTS(bpf_tc_opts, filter, PLACE_AT(priority), .prog_fd = program,
              .flags = BPF_TC_F_REPLACE);
  return bpf_tc_attach(&hook, &filter) ?: !error;
}

int ctraffic_attach_egress(int interface, const void* bytes, size_t size) {
  struct bpf_object* object = bpf_object__open_mem(bytes, size, NULL);
  int error = object ? bpf_object__load(object) : -errno;
  if (!error) {
    LIBBPF_OPTS(bpf_tc_hook, hook, .ifindex = interface, .attach_point = BPF_TC_EGRESS);
    LIBBPF_OPTS(bpf_tc_opts, filter, EGRESS_PLACE, .flags = BPF_TC_F_REPLACE);
    filter.prog_fd = bpf_program__fd(bpf_object__next_program(object, NULL));
    error = bpf_tc_attach(&hook, &filter);
  }
  bpf_object__close(object);
  return error;
}

int ctraffic_is_attached(int interface, unsigned priority) {
  HOOK(hook, interface);
  LIBBPF_OPTS(bpf_tc_opts, filter, PLACE_AT(priority));
  return bpf_tc_query(&hook, &filter) == 0;
}

int ctraffic_detach_uplink(int interface) {
  HOOK(hook, interface);
  LIBBPF_OPTS(bpf_tc_opts, filter, PLACE_AT(CTRAFFIC_UPLINK_PRIORITY));
  return bpf_tc_detach(&hook, &filter);
}

int ctraffic_detach(int interface) {
  LIBBPF_OPTS(bpf_tc_hook, egress, .ifindex = interface, .attach_point = BPF_TC_EGRESS);
  LIBBPF_OPTS(bpf_tc_opts, egress_filter, EGRESS_PLACE);
  bpf_tc_detach(&egress, &egress_filter);
  HOOK(hook, interface);
  LIBBPF_OPTS(bpf_tc_opts, filter, PLACE);
  return ctraffic_is_attached(interface, filter.priority) ? bpf_tc_detach(&hook, &filter) : 0;
}

/// Whether one direction of the clsact qdisc has no filters, that is, the dump is empty.
static bool is_idle(int interface, __u32 side) {
  struct {
    struct nlmsghdr header;
    struct tcmsg filter;
  } message = {{sizeof message, RTM_GETTFILTER, NLM_F_REQUEST | NLM_F_DUMP},
               {.tcm_ifindex = interface, .tcm_parent = TC_H_MAKE(TC_H_CLSACT, side)}};
  int descriptor = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_ROUTE);
  if (descriptor < 0)
    return false;
  if (send(descriptor, &message, sizeof message, 0) > 0)
    recv(descriptor, &message, sizeof message, MSG_DONTWAIT);
  close(descriptor);
  return message.header.nlmsg_type == NLMSG_DONE;
}

int ctraffic_remove_idle_hook(int interface) {
  HOOK(hook, interface);
  hook.attach_point |= BPF_TC_EGRESS;
  return is_idle(interface, TC_H_MIN_INGRESS) && is_idle(interface, TC_H_MIN_EGRESS)
             ? bpf_tc_hook_destroy(&hook)
             : 0;
}

int ctraffic_open_map(int interface, const char* name, unsigned key_size, unsigned value_size) {
  HOOK(hook, interface);
  LIBBPF_OPTS(bpf_tc_opts, filter, PLACE);
  int program = bpf_tc_query(&hook, &filter) ?: bpf_prog_get_fd_by_id(filter.prog_id);
  if (program < 0)
    return program;
  __u32 maps[32] = {0}, length = sizeof(struct bpf_prog_info);
  struct bpf_prog_info facts;
  memset(&facts, 0, sizeof facts);
  facts.nr_map_ids = 31;
  facts.map_ids = (__u64)maps;
  bpf_obj_get_info_by_fd(program, &facts, &length);
  close(program);
  for (int index = 0; maps[index]; index++) {
    int map = bpf_map_get_fd_by_id(maps[index]);
    if (map < 0)
      continue;
    struct bpf_map_info found;
    memset(&found, 0, length = sizeof found);
    if (!bpf_obj_get_info_by_fd(map, &found, &length) && !strcmp(found.name, name) &&
        found.key_size == key_size && found.value_size == value_size)
      return map;
    close(map);
  }
  return -ENOENT;
}

int ctraffic_create_array(const char* name, uint32_t value_size, uint32_t count) {
  LIBBPF_OPTS(bpf_map_create_opts, options, .map_flags = BPF_F_MMAPABLE);
  return bpf_map_create(BPF_MAP_TYPE_ARRAY, name, sizeof(uint32_t), value_size, count, &options);
}

void ctraffic_inherit(struct bpf_object* object, const char* name) {
  struct bpf_map* wanted = object ? bpf_object__find_map_by_name(object, name) : NULL;
  struct if_nameindex* all = wanted ? if_nameindex() : NULL;
  if (!all)
    return;
  bool is_done = false;
  for (struct if_nameindex* one = all; one->if_index && !is_done; one++) {
    int map = ctraffic_open_map(one->if_index, name, bpf_map__key_size(wanted),
                                bpf_map__value_size(wanted));
    if (map < 0)
      continue;
    is_done = !bpf_map__reuse_fd(wanted, map);
    close(map);
  }
  if_freenameindex(all);
}

bool ctraffic_tells_marks(void) {
  int descriptor = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0), on = 1;
  // Descriptor exhaustion says nothing about kernel support, and a later call will report it.
  if (descriptor < 0)
    return true;
  bool is_known =
      !setsockopt(descriptor, SOL_SOCKET, SO_RCVMARK, &on, sizeof on) || errno != ENOPROTOOPT;
  close(descriptor);
  return is_known;
}

void ctraffic_silence(void) { libbpf_set_print(NULL); }
