// SPDX-License-Identifier: Apache-2.0

#include "cxdp_sysfs.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <net/if.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

enum { line_size = 32 };

static int read_line(int folder, const char* name, char line[line_size]) {
  int file = openat(folder, name, O_RDONLY | O_CLOEXEC);
  if (file < 0)
    return -errno;
  ssize_t length = read(file, line, line_size - 1);
  int result = length < 0 ? -errno : 0;
  close(file);
  line[length < 0 ? 0 : length] = 0;
  return result;
}

int cxdp_read_number(int folder, const char* name, uint64_t* value) {
  char line[line_size];
  int result = read_line(folder, name, line);
  if (result)
    return result;
  return sscanf(line, "%" SCNu64, value) == 1 ? 0 : -EINVAL;
}

int cxdp_write_number(int folder, const char* name, uint64_t value) {
  char line[line_size];
  int length = snprintf(line, sizeof line, "%" PRIu64 "\n", value);
  int file = openat(folder, name, O_WRONLY | O_TRUNC | O_CLOEXEC);
  if (file < 0)
    return -errno;
  int result = write(file, line, (size_t)length) < 0 ? -errno : 0;
  close(file);
  return result;
}

// Also compares MAC addresses, because name and ifindex can coincide across namespaces.
static bool is_folder_of(int folder, const char* interface) {
  struct ifreq request = {0};
  snprintf(request.ifr_name, sizeof request.ifr_name, "%s", interface);
  int asker = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (asker < 0)
    return false;
  int failed = ioctl(asker, SIOCGIFHWADDR, &request);
  close(asker);
  const unsigned char* mac = (const unsigned char*)request.ifr_hwaddr.sa_data;
  char wanted[line_size], found[line_size];
  snprintf(wanted, sizeof wanted, "%02x:%02x:%02x:%02x:%02x:%02x\n", mac[0], mac[1], mac[2], mac[3],
           mac[4], mac[5]);
  uint64_t index;
  return !failed && !read_line(folder, "address", found) && !strcmp(found, wanted) &&
         !cxdp_read_number(folder, "ifindex", &index) && index == if_nametoindex(interface);
}

int cxdp_open_interface_folder(const char* interface) {
  char path[sizeof "/sys/class/net/" + IF_NAMESIZE];
  snprintf(path, sizeof path, "/sys/class/net/%s", interface);
  int folder = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (folder < 0)
    return -errno;
  if (is_folder_of(folder, interface))
    return folder;
  close(folder);
  return -ENODEV;
}
