# SPDX-License-Identifier: Apache-2.0
#
# Builds libweft-dpdk.so for the DPDK that pkg-config finds. OUT=DIR sets the output directory.
OUT ?= .
CFLAGS ?= -O3 -g
SOURCES = bars.c bond.c burst.c eal.c library.c link.c pci.c pool.c port.c
SOURCES += guest.c guest_plain.c guest_requests.c guest_rings.c guest_socket.c guest_views.c
# Guests are served like memif clients.
SOURCES += ../Sources/C/CLinux/cmemif_copy.c ../Sources/C/CLinux/cmemif_interrupts.c
HEADERS = guest.h library.h ../Sources/C/CDPDK/include/weft_dpdk.h
HEADERS += ../Sources/C/CLinux/include/cmemif.h
# DPDK loads installed drivers at run time. These are always required, though never referenced.
DRIVERS = -lrte_bus_pci -lrte_bus_vdev -lrte_mempool_ring
LIBRARIES = -lrte_vhost -lrte_ethdev -lrte_net -lrte_mbuf -lrte_mempool \
  -lrte_net_bond -lrte_timer -lrte_eal

$(OUT)/libweft-dpdk.so: $(SOURCES) $(HEADERS) Makefile
	$(CC) $(CPPFLAGS) $(CFLAGS) -std=gnu11 -Wall -Wextra -Werror -Wno-unused-parameter \
	  -D_GNU_SOURCE= -DALLOW_EXPERIMENTAL_API -I../Sources/C/CDPDK/include \
	  -iquote ../Sources/C/CLinux/include \
	  $(patsubst -I%,-isystem %,$(shell pkg-config --cflags libdpdk)) \
	  -shared -fPIC -fvisibility=hidden -o $@ $(SOURCES) $(LDFLAGS) \
	  $(shell pkg-config --libs-only-L libdpdk) -Wl,--no-as-needed $(DRIVERS) -Wl,--as-needed \
	  $(LIBRARIES) $(shell pkg-config --libs-only-l libdpdk | grep -ow -- -lrte_log) -pthread

clean:
	rm -f $(OUT)/libweft-dpdk.so

.PHONY: clean
