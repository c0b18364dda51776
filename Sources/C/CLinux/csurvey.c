// SPDX-License-Identifier: Apache-2.0

#include "csurvey.h"

#include <errno.h>
#include <linux/bpf.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/timex.h>
#include <unistd.h>

int csurvey_clock_is_kept(void) {
  struct timex state = {.modes = 0};
  if (adjtimex(&state) < 0)
    return -errno;
  return (state.status & STA_UNSYNC) == 0;
}

int csurvey_try_packet_socket(void) {
  int descriptor = socket(AF_XDP, SOCK_RAW | SOCK_CLOEXEC, 0);
  if (descriptor < 0)
    return -errno;
  close(descriptor);
  return 0;
}

// BPF_TCX_INGRESS, which headers before Linux 6.6 lack.
enum { TCX_INGRESS = 46 };

int csurvey_tcx_programs(int interface, uint32_t* numbers, uint32_t count) {
  union bpf_attr question;
  memset(&question, 0, sizeof question);
  question.query.target_fd = interface;
  question.query.attach_type = TCX_INGRESS;
  question.query.prog_ids = (uintptr_t)numbers;
  question.query.prog_cnt = count;
  if (syscall(SYS_bpf, BPF_PROG_QUERY, &question, sizeof question) < 0)
    return -errno;
  return question.query.prog_cnt;
}

void csurvey_program_name(uint32_t number, uint8_t* name, uint32_t length) {
  union bpf_attr question;
  memset(&question, 0, sizeof question);
  question.prog_id = number;
  int program = syscall(SYS_bpf, BPF_PROG_GET_FD_BY_ID, &question, sizeof question);
  if (program < 0)
    return;
  struct bpf_prog_info facts;
  memset(&facts, 0, sizeof facts);
  memset(&question, 0, sizeof question);
  question.info.bpf_fd = program;
  question.info.info_len = sizeof facts;
  question.info.info = (uintptr_t)&facts;
  if (syscall(SYS_bpf, BPF_OBJ_GET_INFO_BY_FD, &question, sizeof question) == 0)
    memcpy(name, facts.name, length < sizeof facts.name ? length : sizeof facts.name);
  close(program);
}
