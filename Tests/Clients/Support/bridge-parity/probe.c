// SPDX-License-Identifier: Apache-2.0
//
// The program in the containers of Tests/Clients/bridge-parity, built with glibc and with musl.
//
//     probe wait
//     probe serve [ADDRESS ANSWER]    TCP port 80 tells the network namespace. A name server at
//                                     ADDRESS gives ANSWER for www.* and wiki.corp.*
//     probe ask MILLISECONDS QUESTION...
//
// A question is a letter and a text: `n` resolves a name and `r` an address with the C library, `b`
// either with BusyBox, and `c` connects to an address. All run at once, until all are done or
// nothing has happened for MILLISECONDS. Each line of the output is "INDEX KIND TEXT".

#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

static char** questions;
// A pipe that gets one byte for each question that is done.
static int finished[2];

static void check(int is_fine, const char* what) {
  if (!is_fine) {
    perror(what);
    exit(1);
  }
}

static struct sockaddr_in endpoint(const char* address, int port) {
  struct sockaddr_in result = {.sin_family = AF_INET, .sin_port = htons(port)};
  check(inet_pton(AF_INET, address, &result.sin_addr) == 1, address);
  return result;
}

static void report(long index, const char* kind, const char* text) {
  dprintf(STDOUT_FILENO, "%ld %s %s\n", index, kind, text);
}

static void report_host(long index, const void* address, socklen_t length, int flags) {
  char text[256];
  if (getnameinfo(address, length, text, sizeof text, NULL, 0, flags) == 0) {
    report(index, "answer", text);
  }
}

static void resolve_name(long index, const char* name) {
  struct addrinfo hints = {.ai_socktype = SOCK_STREAM}, *list;
  if (getaddrinfo(name, NULL, &hints, &list) != 0) {
    return;
  }
  for (; list; list = list->ai_next) {
    report_host(index, list->ai_addr, list->ai_addrlen, NI_NUMERICHOST);
  }
}

static void resolve_with_busybox(long index, char* text) {
  int output[2];
  check(pipe2(output, O_CLOEXEC) == 0, "pipe");
  posix_spawn_file_actions_t actions;
  posix_spawn_file_actions_init(&actions);
  posix_spawn_file_actions_adddup2(&actions, output[1], STDOUT_FILENO);
  posix_spawn_file_actions_adddup2(&actions, output[1], STDERR_FILENO);
  char* arguments[] = {"nslookup", text, NULL};
  errno = posix_spawn(NULL, "/bin/busybox", &actions, NULL, arguments, environ);
  check(errno == 0, "nslookup");
  close(output[1]);
  FILE* lines = fdopen(output[0], "r");
  char line[512], answer[256];
  while (fgets(line, sizeof line, lines)) {
    // The line with the server's address has a tab after the colon.
    if (sscanf(line, "Address:%*[ ]%255s", answer) == 1 ||
        sscanf(line, "%*s name = %255s", answer) == 1) {
      report(index, "answer", answer);
    }
  }
  fclose(lines);
}

static void connect_to(long index, const char* address) {
  struct sockaddr_in server = endpoint(address, 80), client;
  socklen_t length = sizeof client;
  struct pollfd waiting = {socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0), POLLIN};
  check(waiting.fd >= 0, "socket");
  if (connect(waiting.fd, (void*)&server, sizeof server) != 0 && errno != EINPROGRESS) {
    return;
  }
  char text[64] = "";
  check(getsockname(waiting.fd, (void*)&client, &length) == 0, "getsockname");
  snprintf(text, sizeof text, "%d", ntohs(client.sin_port));
  report(index, "port", text);
  memset(text, 0, sizeof text);
  if (poll(&waiting, 1, -1) == 1 && read(waiting.fd, text, sizeof text - 1) > 0) {
    report(index, "answer", text);
  }
  close(waiting.fd);
}

static void* answer_question(void* argument) {
  long index = (long)argument;
  char kind = questions[index][0], *text = questions[index] + 1;
  if (kind == 'n') {
    resolve_name(index, text);
  } else if (kind == 'r') {
    struct sockaddr_in address = endpoint(text, 0);
    report_host(index, &address, sizeof address, NI_NAMEREQD);
  } else if (kind == 'b') {
    resolve_with_busybox(index, text);
  } else {
    connect_to(index, text);
  }
  report(index, "done", "");
  check(write(finished[1], "", 1) == 1, "write");
  return NULL;
}

static void start_thread(void* (*body)(void*), void* argument) {
  pthread_t thread;
  errno = pthread_create(&thread, NULL, body, argument);
  check(errno == 0, "pthread_create");
}

static int ask(int milliseconds, int count) {
  // A group of its own, to end the remaining BusyBox processes.
  check(setpgid(0, 0) == 0 && pipe2(finished, O_CLOEXEC) == 0, "ask");
  for (long index = 0; index < count; index++) {
    start_thread(answer_question, (void*)index);
  }
  struct pollfd waiting = {finished[0], POLLIN};
  char byte;
  while (count-- > 0 && poll(&waiting, 1, milliseconds) == 1) {
    check(read(finished[0], &byte, 1) == 1, "read");
  }
  signal(SIGTERM, SIG_IGN);
  kill(0, SIGTERM);
  _exit(0);
}

static int bound_socket(int type, const char* address, int port) {
  struct sockaddr_in local = endpoint(address, port);
  int descriptor = socket(AF_INET, type, 0), yes = 1;
  // Two processes serve the external machine's port 80.
  setsockopt(descriptor, SOL_SOCKET, SO_REUSEPORT, &yes, sizeof yes);
  check(bind(descriptor, (void*)&local, sizeof local) == 0, "bind");
  return descriptor;
}

static void* serve_names(void* argument) {
  char** addresses = argument;
  int server = bound_socket(SOCK_DGRAM, addresses[0], 53);
  struct in_addr answer = endpoint(addresses[1], 0).sin_addr;
  for (;;) {
    char message[600] = "", *name = message + 12;
    struct sockaddr_in client;
    socklen_t length = sizeof client;
    if (recvfrom(server, message, 512, 0, (void*)&client, &length) < 17) {
      continue;
    }
    char* end = name + strlen(name) + 5;
    int is_known = !strncasecmp(name, "\3www", 4) || !strncasecmp(name, "\4wiki\4corp", 10);
    int has_record = is_known && end[-3] == 1;
    memcpy(message + 2, (char[]){0x81, is_known ? 0x80 : 0x83, 0, 1, 0, has_record, 0, 0, 0, 0},
           10);
    if (has_record) {
      end = mempcpy(end, "\xc0\x0c\0\1\0\1\0\0\0\x3c\0\4", 12);
      end = mempcpy(end, &answer, 4);
    }
    sendto(server, message, end - message, 0, (void*)&client, length);
  }
}

static int serve(void) {
  char identity[64];
  ssize_t length = readlink("/proc/self/ns/net", identity, sizeof identity);
  int server = bound_socket(SOCK_STREAM, "0.0.0.0", 80);
  check(length > 0 && listen(server, 256) == 0, "serve");
  for (;;) {
    int client = accept(server, NULL, NULL);
    send(client, identity, length, MSG_NOSIGNAL);
    close(client);
  }
}

int main(int count, char** arguments) {
  if (count >= 3 && !strcmp(arguments[1], "ask")) {
    questions = arguments + 3;
    return ask(atoi(arguments[2]), count - 3);
  }
  if (count >= 2 && !strcmp(arguments[1], "serve")) {
    if (count == 4) {
      start_thread(serve_names, arguments + 2);
    }
    return serve();
  }
  return pause();
}
