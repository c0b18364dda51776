// SPDX-License-Identifier: Apache-2.0
//
// Inspects NICs through sysfs. Probing with DPDK could take a virtio NIC away from the kernel.

#include "library.h"

#include <glob.h>
#include <ifaddrs.h>
#include <limits.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define DEVICES "/sys/bus/pci/devices/"

bool is_pci_address(const char* name) { return strchr(name, ':') != NULL; }

/// Reads the basename of a device's sysfs symlink, or an empty string.
static void read_link(const char* address, const char* link, char name[static 64]) {
  char path[PATH_MAX], target[PATH_MAX];
  snprintf(path, sizeof path, DEVICES "%s/%s", address, link);
  ssize_t length = readlink(path, target, sizeof target - 1);
  target[length > 0 ? length : 0] = 0;
  snprintf(name, 64, "%.63s", basename(target));
}

uint64_t pci_binding(const char* address) {
  char path[PATH_MAX];
  struct stat status;
  snprintf(path, sizeof path, DEVICES "%s/driver", address);
  // Each binding creates the symlink anew, with another inode number.
  return lstat(path, &status) == 0 ? status.st_ino : 0;
}

static bool has_address(const char* interface) {
  struct ifaddrs* all;
  if (getifaddrs(&all) != 0)
    return true;
  bool found = false;
  for (const struct ifaddrs* one = all; one && !found; one = one->ifa_next) {
    if (!one->ifa_addr || strcmp(one->ifa_name, interface) != 0)
      continue;
    const struct sockaddr_in6* six = (const void*)one->ifa_addr;
    found = one->ifa_addr->sa_family == AF_INET ||
            (one->ifa_addr->sa_family == AF_INET6 && !IN6_IS_ADDR_LINKLOCAL(&six->sin6_addr));
  }
  freeifaddrs(all);
  return found;
}

/// Whether an interface of the NIC has an address, or is under a bond, a bridge or a VLAN.
static bool is_in_use(const char* address, char interface[static 64]) {
  char pattern[PATH_MAX];
  glob_t found, uppers;
  bool is_used = false;
  // virtio interfaces are one directory deeper.
  snprintf(pattern, sizeof pattern, DEVICES "%s/{,virtio*/}net/*", address);
  if (glob(pattern, GLOB_BRACE, NULL, &found) != 0)
    return false;
  for (size_t index = 0; index < found.gl_pathc && !is_used; index++) {
    snprintf(interface, 64, "%s", basename(found.gl_pathv[index]));
    snprintf(pattern, sizeof pattern, "%s/upper_*", found.gl_pathv[index]);
    is_used = glob(pattern, 0, NULL, &uppers) == 0 || has_address(interface);
    globfree(&uppers);
  }
  globfree(&found);
  return is_used;
}

enum pci_access pci_access(const char* address, char* sentence) {
  char path[PATH_MAX], driver[64], group[64], interface[64];
  snprintf(path, sizeof path, DEVICES "%s", address);
  if (access(path, F_OK) != 0) {
    fail(sentence, "there is no PCI device %s; `lspci -D` lists those that there are", address);
    return pci_unusable;
  }
  if (is_in_use(address, interface)) {
    fail(sentence,
         "%s is %s, which the host has in use; give DPDK a NIC or a virtual function of its own",
         address, interface);
    return pci_unusable;
  }
  read_link(address, "driver", driver);
  if (strcmp(driver, "vfio-pci") == 0) {
    read_link(address, "iommu_group", group);
    snprintf(path, sizeof path, "/dev/vfio/noiommu-%s", group);
    return access(path, F_OK) == 0 ? pci_physical_addresses : pci_vfio;
  }
  if (strcmp(driver, "uio_pci_generic") == 0 || strcmp(driver, "igb_uio") == 0)
    return pci_physical_addresses;
  if (strcmp(driver, "mlx5_core") == 0 || strcmp(driver, "mlx4_core") == 0 ||
      strcmp(driver, "mana") == 0)
    return pci_bifurcated;
  fail(sentence,
       "%s is bound to %s, and weftd binds no NIC; give it to DPDK by `driverctl set-override %s "
       "vfio-pci`, and see `weft doctor`",
       address, driver[0] ? driver : "no driver", address);
  return pci_unusable;
}
