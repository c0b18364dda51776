// SPDX-License-Identifier: Apache-2.0

#define _GNU_SOURCE
#include "crelay.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <linux/limits.h>
#include <linux/mount.h>
#include <sched.h>
#include <string.h>
#include <sys/fsuid.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

static int open_socket(const char* path, struct sockaddr_un* address) {
  *address = (struct sockaddr_un){.sun_family = AF_UNIX};
  if (strlen(path) >= sizeof address->sun_path)
    return -ENAMETOOLONG;
  strcpy(address->sun_path, path);
  int descriptor = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  return descriptor < 0 ? -errno : descriptor;
}

/// Closes a socket after a failure and returns the negated errno.
static int give_up(int descriptor) {
  int error = errno;
  close(descriptor);
  return -error;
}

int crelay_listen(const char* path) {
  struct sockaddr_un address;
  int listener = open_socket(path, &address);
  if (listener < 0)
    return listener;
  struct stat old;
  if (lstat(path, &old) == 0 && S_ISSOCK(old.st_mode))
    unlink(path);
  // Docker creates an empty directory if a container mounts the socket before it exists.
  rmdir(path);
  mode_t mask = umask(0111);
  int result = bind(listener, (struct sockaddr*)&address, sizeof address);
  umask(mask);
  return result == 0 && listen(listener, SOMAXCONN) == 0 ? listener : give_up(listener);
}

// MNT_DETACH | UMOUNT_NOFOLLOW; <sys/mount.h> conflicts with <linux/mount.h>.
enum { UNMOUNT_DETACH_NOFOLLOW = 2 | 8 };

// Replaces mount_setattr before Linux 5.12. Returns 0 or an errno.
//
// The container could redirect `target` to another of its mounts, so the flags only restrict.
static int set_attached_attributes(const char* target, int is_read_only) {
  long read_only = MS_REMOUNT | MS_BIND | MS_RDONLY | MS_NOSUID | MS_NODEV | MS_NOEXEC;
  if (is_read_only && syscall(SYS_mount, NULL, target, NULL, read_only, NULL) != 0)
    return errno;
  return syscall(SYS_mount, NULL, target, NULL, (long)MS_PRIVATE, NULL) == 0 ? 0 : errno;
}

// Returns 0 or an errno. After setns, all paths resolve within the container's root.
static int replace_mount(const char* source, const char* namespace_path, const char* target,
                         int is_read_only) {
  struct stat wanted, found;
  int tree = syscall(SYS_open_tree, AT_FDCWD, source, OPEN_TREE_CLONE);
  if (tree < 0 || fstat(tree, &wanted) != 0)
    return errno;
  int mounts = open(namespace_path, O_RDONLY);
  if (mounts < 0 || setns(mounts, CLONE_NEWNS) != 0 || lstat(target, &found) != 0)
    return errno;
  if (found.st_dev == wanted.st_dev && found.st_ino == wanted.st_ino)
    return 0;
  struct mount_attr attributes = {.attr_set = is_read_only ? MOUNT_ATTR_RDONLY : 0,
                                  .propagation = MS_PRIVATE};
  int has_attributes =
      syscall(SYS_mount_setattr, tree, "", AT_EMPTY_PATH, &attributes, sizeof attributes) == 0;
  if (!has_attributes && errno != ENOSYS)
    return errno;
  if (syscall(SYS_umount2, target, UNMOUNT_DETACH_NOFOLLOW) != 0)
    return errno;
  if (S_ISDIR(found.st_mode) && (rmdir(target) != 0 || mknod(target, S_IFREG | 0644, 0) != 0))
    return errno;
  if (syscall(SYS_move_mount, tree, "", AT_FDCWD, target, MOVE_MOUNT_F_EMPTY_PATH) != 0)
    return errno;
  return has_attributes ? 0 : set_attached_attributes(target, is_read_only);
}

int crelay_replace_mount(const char* source, const char* namespace_path, const char* target,
                         int is_read_only) {
  int status;
  pid_t child = fork();
  if (child == 0)
    _exit(replace_mount(source, namespace_path, target, is_read_only));
  if (child < 0 || waitpid(child, &status, 0) < 0)
    return -errno;
  return WIFEXITED(status) ? -WEXITSTATUS(status) : -EINTR;
}

int crelay_accept(int listener) {
  int connection = accept4(listener, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);
  return connection < 0 ? -errno : connection;
}

static int connect_to(const char* path) {
  struct sockaddr_un address;
  int server = open_socket(path, &address);
  if (server < 0)
    return server;
  return connect(server, (struct sockaddr*)&address, sizeof address) == 0 ? server
                                                                          : give_up(server);
}

int crelay_connect_as(int client, const char* path) {
  static gid_t groups[NGROUPS_MAX];
  struct ucred peer;
  socklen_t peer_length = sizeof peer;
  socklen_t groups_length = sizeof groups;
  if (getsockopt(client, SOL_SOCKET, SO_PEERCRED, &peer, &peer_length) != 0 ||
      getsockopt(client, SOL_SOCKET, SO_PEERGROUPS, groups, &groups_length) != 0)
    return -errno;
  if (geteuid() != 0)
    return peer.uid == geteuid() ? connect_to(path) : -EACCES;
  if (setgroups(groups_length / sizeof *groups, groups) != 0)
    return -errno;
  // A non-root fsuid also drops file capabilities. These calls report no errors, so verify them by
  // reading the values back.
  setfsgid(peer.gid);
  setfsuid(peer.uid);
  int server = (gid_t)setfsgid(-1) == peer.gid && (uid_t)setfsuid(-1) == peer.uid ? connect_to(path)
                                                                                  : -EPERM;
  setfsuid(0);
  setfsgid(getegid());
  setgroups(0, NULL);
  return server;
}

int crelay_fork(void) {
  pid_t child = fork();
  return child < 0 ? -errno : child;
}

int crelay_pipe(int* ends, int capacity) {
  if (pipe2(ends, O_CLOEXEC | O_NONBLOCK) != 0)
    return -errno;
  // Failure only reduces throughput.
  fcntl(ends[0], F_SETPIPE_SZ, capacity);
  return 0;
}

long crelay_splice(int source, int sink, size_t count) {
  ssize_t moved = splice(source, NULL, sink, NULL, count, SPLICE_F_NONBLOCK);
  return moved < 0 ? -errno : moved;
}
