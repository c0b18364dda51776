// SPDX-License-Identifier: Apache-2.0

#include "CTraffic.h"

#include <errno.h>

// Our place among the filters: the handle says "weft". Early, and yet not where others put theirs.
#define PLACE .handle = 0x77656674, .priority = 7
#define HOOK(name, interface)                                                                      \
  LIBBPF_OPTS(bpf_tc_hook, name, .ifindex = interface, .attach_point = BPF_TC_INGRESS)

int ctraffic_attach(int interface, int program) {
  HOOK(hook, interface);
  int error = bpf_tc_hook_create(&hook);
  if (error && error != -EEXIST)
    return error;
  LIBBPF_OPTS(bpf_tc_opts, filter, PLACE, .prog_fd = program, .flags = BPF_TC_F_REPLACE);
  return bpf_tc_attach(&hook, &filter);
}

int ctraffic_is_attached(int interface) {
  HOOK(hook, interface);
  LIBBPF_OPTS(bpf_tc_opts, filter, PLACE);
  return bpf_tc_query(&hook, &filter) == 0;
}

int ctraffic_detach(int interface) {
  HOOK(hook, interface);
  LIBBPF_OPTS(bpf_tc_opts, filter, PLACE);
  return ctraffic_is_attached(interface) ? bpf_tc_detach(&hook, &filter) : 0;
}

void ctraffic_silence(void) { libbpf_set_print(NULL); }
