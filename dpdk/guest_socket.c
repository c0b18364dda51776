// SPDX-License-Identifier: Apache-2.0
//
// A guest's socket, and the relay between it and the vhost library.
//
// The library serves all guests on one thread with blocking calls, so a guest that stopped within a
// message, or read no replies, would stall the others. The library also cannot be told to end a
// connection. It therefore gets a private connection, which carries only whole, checked messages.

#include "guest.h"

#include <fcntl.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#define HEADER_LENGTH offsetof(struct message, bytes.payload)
/// The most requests relayed in one call, so that a busy guest cannot keep its port from closing.
#define REQUESTS_PER_CALL 64
/// A client's pauses between attempts to connect, in milliseconds. The pause doubles each time.
#define DIAL_PAUSE_MIN 20
#define DIAL_PAUSE_MAX 1000
/// A client's pause after it has disconnected the guest, whose rings are probably still broken.
#define DIAL_PAUSE_AFTER_FAULT 5000

static uint64_t milliseconds_now(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

static int make_socket(void) {
  return socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
}

// --- Messages

enum transfer { transfer_done, transfer_blocked, transfer_closed, transfer_invalid };

static void clear(struct message* message) {
  while (message->descriptor_count > 0)
    close_descriptor(&message->descriptors[--message->descriptor_count]);
  message->length = 0;
  message->is_checked = false;
}

union control {
  struct cmsghdr header;
  char room[CMSG_SPACE(MESSAGE_DESCRIPTORS_MAX * sizeof(int))];
};

/// Keeps the descriptors that came with a part of the message. Returns false if some do not fit.
static bool take_descriptors(struct msghdr* part, struct message* message) {
  bool fits = !(part->msg_flags & MSG_CTRUNC);
  const struct cmsghdr* header = CMSG_FIRSTHDR(part);
  if (!header || header->cmsg_level != SOL_SOCKET || header->cmsg_type != SCM_RIGHTS)
    return fits;
  for (size_t at = 0; CMSG_LEN(at) < header->cmsg_len; at += sizeof(int)) {
    int descriptor;
    memcpy(&descriptor, CMSG_DATA(header) + at, sizeof descriptor);
    fits &= message->descriptor_count < MESSAGE_DESCRIPTORS_MAX;
    if (fits)
      message->descriptors[message->descriptor_count++] = descriptor;
    else
      close(descriptor);
  }
  return fits;
}

/// Reads as much of the message as has arrived.
static enum transfer receive_message(int connection, struct message* message) {
  for (;;) {
    const bool has_header = message->length >= HEADER_LENGTH;
    if (has_header && message->bytes.size > sizeof message->bytes.payload)
      return transfer_invalid;
    const size_t end = HEADER_LENGTH + (has_header ? message->bytes.size : 0);
    if (message->length == end)
      return transfer_done;
    union control control;
    struct iovec rest = {(uint8_t*)&message->bytes + message->length, end - message->length};
    struct msghdr part = {.msg_iov = &rest,
                          .msg_iovlen = 1,
                          .msg_control = &control,
                          .msg_controllen = sizeof control};
    const ssize_t length = recvmsg(connection, &part, MSG_CMSG_CLOEXEC);
    if (length <= 0)
      return length < 0 && errno == EAGAIN ? transfer_blocked : transfer_closed;
    if (!take_descriptors(&part, message))
      return transfer_invalid;
    message->length += (size_t)length;
  }
}

/// Sends and clears the message. A Unix socket takes so few bytes whole or not at all.
static enum transfer send_message(int connection, struct message* message) {
  const size_t descriptors_length = message->descriptor_count * sizeof(int);
  union control control = {.room = {0}};
  control.header = (struct cmsghdr){
      .cmsg_len = CMSG_LEN(descriptors_length), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS};
  memcpy(control.room + CMSG_LEN(0), message->descriptors, descriptors_length);
  struct iovec bytes = {&message->bytes, message->length};
  const struct msghdr whole = {.msg_iov = &bytes,
                               .msg_iovlen = 1,
                               .msg_control = &control,
                               .msg_controllen =
                                   descriptors_length > 0 ? CMSG_SPACE(descriptors_length) : 0};
  const ssize_t length = sendmsg(connection, &whole, MSG_NOSIGNAL);
  if (length != (ssize_t)message->length)
    return length < 0 && errno == EAGAIN ? transfer_blocked : transfer_closed;
  clear(message);
  return transfer_done;
}

// --- Connections

static void disconnect(struct weft_dpdk_guest* guest) {
  // First, so that the library's thread cannot be waiting for this connection.
  close_descriptor(&guest->inner);
  guest_unregister(guest);
  close_descriptor(&guest->outer);
  clear(&guest->request);
  clear(&guest->reply);
  guest->awaits_acknowledgement = false;
  requests_forget(guest);
  calls_close(guest);
  guest->dial_time = milliseconds_now() + guest->dial_pause;
}

/// Disconnects the guest, and keeps the reason for the status.
__attribute__((format(printf, 2, 3))) static void reject(struct weft_dpdk_guest* guest,
                                                         const char* format, ...) {
  const int used = sprintf(guest->problem, "the guest was disconnected: ");
  va_list arguments;
  va_start(arguments, format);
  vsnprintf(guest->problem + used, sizeof guest->problem - (size_t)used, format, arguments);
  va_end(arguments);
  disconnect(guest);
  guest->dial_time = milliseconds_now() + DIAL_PAUSE_AFTER_FAULT;
}

/// Has the library connect to a socket that exists only for that moment. Returns an errno.
static int connect_library(struct weft_dpdk_guest* guest) {
  char folder[] = "/run/weft-vhost-XXXXXX";
  if (!mkdtemp(folder))
    return errno;
  struct sockaddr_un address = {.sun_family = AF_UNIX};
  snprintf(address.sun_path, sizeof address.sun_path, "%s/%s", folder, guest->name);
  strcpy(guest->library_path, address.sun_path);
  int listener = make_socket();
  errno = listener < 0 ? errno : ENOTSUP;
  if (listener >= 0 && bind(listener, (void*)&address, sizeof address) == 0 &&
      listen(listener, 1) == 0 && guest_register(guest))
    guest->inner = accept4(listener, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);
  const int error = guest->inner < 0 ? errno ?: ENOTSUP : 0;
  close_descriptor(&listener);
  unlink(address.sun_path);
  rmdir(folder);
  return error;
}

static void adopt(struct weft_dpdk_guest* guest, int connection) {
  guest->outer = connection;
  const int error = connect_library(guest);
  if (error || !watch_edges(guest->poller, guest->outer, EPOLLIN) ||
      !watch_edges(guest->poller, guest->inner, EPOLLIN | EPOLLOUT))
    reject(guest, "DPDK cannot serve it (%s); see to dpdk.memory, LimitNOFILE and a writable /run",
           strerror(error ?: errno));
}

/// Relays the library's replies. Returns false if the connection has ended.
static bool relay_replies(struct weft_dpdk_guest* guest) {
  enum transfer result;
  while ((result = receive_message(guest->inner, &guest->reply)) == transfer_done) {
    const char* flaw = reply_check(guest);
    if (flaw) {
      reject(guest, "%s", flaw);
      return false;
    }
    result = send_message(guest->outer, &guest->reply);
    if (result == transfer_blocked)
      reject(guest, "it does not read replies");
    else if (result != transfer_done)
      disconnect(guest);
    if (result != transfer_done)
      return false;
  }
  if (result != transfer_blocked)
    reject(guest, "DPDK has refused its vhost-user request %u or an earlier one",
           guest->last_request);
  return result == transfer_blocked;
}

/// Relays one request. Returns false if there is none, or the library cannot take it yet.
static bool relay_request(struct weft_dpdk_guest* guest) {
  const enum transfer result = receive_message(guest->outer, &guest->request);
  if (result == transfer_invalid)
    reject(guest, "its message is too long, or has more descriptors than weftd can take");
  else if (result == transfer_closed)
    disconnect(guest);
  if (result != transfer_done || request_must_wait(guest))
    return false;
  const char* flaw = guest->request.is_checked ? NULL : request_check(guest);
  if (flaw) {
    reject(guest, "its vhost-user request %u %s", guest->request.bytes.request, flaw);
    return false;
  }
  guest->request.is_checked = true;
  guest->last_request = guest->request.bytes.request;
  const enum transfer sent = send_message(guest->inner, &guest->request);
  if (sent == transfer_closed && relay_replies(guest))
    reject(guest, "its request cannot be passed to DPDK; raise LimitNOFILE");
  return sent == transfer_done;
}

static void relay(struct weft_dpdk_guest* guest) {
  const char* fault = guest->fault;
  if (fault)
    return reject(guest, "%s", fault);
  for (int count = 0; count < REQUESTS_PER_CALL; count++)
    if (!relay_replies(guest) || !relay_request(guest))
      return;
  eventfd_write(guest->change_event, 1);
}

/// Takes a waiting connection. Returns the milliseconds until the next call is due, or -1.
static int answer(struct weft_dpdk_guest* guest) {
  const int connection = accept4(guest->listener, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);
  if (connection < 0)
    return errno == EAGAIN ? -1 : DIAL_PAUSE_MAX;
  // A port takes one guest at a time.
  if (guest->outer >= 0)
    close(connection);
  else
    adopt(guest, connection);
  return 0;
}

/// Connects if that is due. Returns the milliseconds until the next call is due, or -1.
static int dial(struct weft_dpdk_guest* guest) {
  if (guest->outer >= 0) {
    if (guest->queues[0].is_admitted)
      guest->dial_pause = DIAL_PAUSE_MIN;
    return -1;
  }
  const uint64_t now = milliseconds_now();
  if (now < guest->dial_time)
    return (int)(guest->dial_time - now);
  guest->dial_pause = RTE_MIN(2 * guest->dial_pause, (uint64_t)DIAL_PAUSE_MAX);
  guest->dial_time = now + guest->dial_pause;
  int connection = make_socket();
  if (connection >= 0 && connect(connection, (void*)&guest->address, sizeof guest->address) == 0) {
    adopt(guest, connection);
    return 0;
  }
  if (errno != ENOENT && errno != ECONNREFUSED && errno != EAGAIN)
    snprintf(guest->problem, sizeof guest->problem, "weftd cannot connect to the socket: %s",
             strerror(errno));
  close_descriptor(&connection);
  return (int)guest->dial_pause;
}

int socket_serve(struct weft_dpdk_guest* guest) {
  if (guest->outer >= 0)
    relay(guest);
  return guest->options.is_client ? dial(guest) : answer(guest);
}

// --- Opening and closing

/// Removes a stale socket. Returns false if the path is in use or is not a socket.
static bool make_way(const struct sockaddr_un* address, char* sentence) {
  const char* path = address->sun_path;
  struct stat status;
  if (lstat(path, &status) != 0)
    return true;
  if (!S_ISSOCK(status.st_mode))
    return fail(sentence, "%s exists and is not a socket; name another path", path);
  int probe = make_socket();
  const bool is_stale =
      connect(probe, (const void*)address, sizeof *address) != 0 && errno == ECONNREFUSED;
  close_descriptor(&probe);
  if (!is_stale)
    return fail(sentence, "a process listens at %s; if that is QEMU, add client=1", path);
  return unlink(path) == 0 || fail(sentence, "%s cannot be replaced: %s", path, strerror(errno));
}

bool socket_open(struct weft_dpdk_guest* guest, char* sentence) {
  const char* path = guest->address.sun_path;
  guest->dial_pause = DIAL_PAUSE_MIN;
  if (guest->options.is_client)
    return true;
  if (!make_way(&guest->address, sentence))
    return false;
  struct stat status;
  guest->listener = make_socket();
  if (guest->listener < 0 ||
      bind(guest->listener, (void*)&guest->address, sizeof guest->address) != 0 ||
      lstat(path, &status) != 0)
    return fail(sentence, "%s cannot be created: %s; check that the socket's folder is there", path,
                strerror(errno));
  guest->listener_inode = status.st_ino;
  // Same mode as memif sockets. A setgid directory can grant access to QEMU's group.
  if (fchmodat(AT_FDCWD, path, 0660, AT_SYMLINK_NOFOLLOW) != 0 || listen(guest->listener, 8) != 0 ||
      !watch_edges(guest->poller, guest->listener, EPOLLIN))
    return fail(sentence, "weftd cannot listen at %s: %s", path, strerror(errno));
  return true;
}

void socket_close(struct weft_dpdk_guest* guest) {
  struct stat status;
  if (guest->listener >= 0 && lstat(guest->address.sun_path, &status) == 0 &&
      status.st_ino == guest->listener_inode)
    unlink(guest->address.sun_path);
  close_descriptor(&guest->listener);
  disconnect(guest);
}
