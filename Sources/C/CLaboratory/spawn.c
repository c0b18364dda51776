// SPDX-License-Identifier: Apache-2.0

#define _GNU_SOURCE
#include "CLaboratory.h"

#include <errno.h>
#include <signal.h>
#include <spawn.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

static int spawn(char** arguments, int input, int output) {
  posix_spawn_file_actions_t actions;
  posix_spawn_file_actions_init(&actions);
  posix_spawn_file_actions_adddup2(&actions, input, STDIN_FILENO);
  posix_spawn_file_actions_adddup2(&actions, output, STDOUT_FILENO);
  posix_spawn_file_actions_adddup2(&actions, output, STDERR_FILENO);
  posix_spawn_file_actions_addclosefrom_np(&actions, STDERR_FILENO + 1);
  sigset_t none, all;
  sigemptyset(&none);
  sigfillset(&all);
  posix_spawnattr_t attributes;
  posix_spawnattr_init(&attributes);
  posix_spawnattr_setsigmask(&attributes, &none);
  posix_spawnattr_setsigdefault(&attributes, &all);
  posix_spawnattr_setflags(&attributes,
                           POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETPGROUP);
  pid_t process;
  int error = posix_spawnp(&process, arguments[0], &actions, &attributes, arguments, environ);
  posix_spawnattr_destroy(&attributes);
  posix_spawn_file_actions_destroy(&actions);
  return error ? -error : process;
}

int claboratory_spawn(const char* words, uint32_t count, int input, int output) {
  char** arguments = calloc(count + 1, sizeof *arguments);
  if (!arguments)
    return -ENOMEM;
  for (uint32_t index = 0; index < count; index++, words += strlen(words) + 1)
    arguments[index] = (char*)words;
  int result = count > 0 ? spawn(arguments, input, output) : -EINVAL;
  free(arguments);
  return result;
}

int claboratory_await(int process, bool reaps) {
  siginfo_t end;
  while (waitid(P_PID, (id_t)process, &end, WEXITED | (reaps ? 0 : WNOWAIT)) != 0)
    if (errno != EINTR)
      return -errno;
  return end.si_code == CLD_EXITED ? end.si_status : 128 + end.si_status;
}
