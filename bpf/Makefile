# SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
#
# Builds the BPF objects that Sources/C/CPrograms embeds, with the compiler of the Swift toolchain:
# .swift-version pins it, and the bytes do not depend on the folder they are built in.
#
#   make -C bpf                 rewrites the committed objects
#   make -C bpf OUTPUT=folder   builds them elsewhere (bpf/check does)
#   SWIFT_CLANG=path            the clang of another toolchain; its llvm-objcopy stands beside it

OUTPUT ?= ../Sources/C/CPrograms/objects

# The toolchain says where its runtime is: lib/swift, two folders below the root with bin.
TOOLCHAIN := $(shell swiftc -print-target-info \
	| sed -n 's,.*"runtimeResourcePath": "\(.*\)/lib/swift".*,\1/bin,p')
SWIFT_CLANG ?= $(TOOLCHAIN)/clang
LLVM_OBJCOPY ?= $(dir $(SWIFT_CLANG))llvm-objcopy

# Debian and its kin keep asm/ in a folder named for the architecture, which clang searches only
# when it compiles for that architecture.
HOST := $(shell $(SWIFT_CLANG) -print-target-triple | sed 's,-[^-]*-linux-,-linux-,')

FLAGS := -target bpf -mcpu=v3 -std=gnu17 -O2 -g -Wall -Werror \
	-I ../Sources/C/CPrograms/include -I ../Sources/C/CWatch -idirafter /usr/include/$(HOST) \
	-ffile-prefix-map=$(CURDIR)=. -fdebug-compilation-dir=.

OBJECTS := $(patsubst %.bpf.c,$(OUTPUT)/%.o,$(wildcard *.bpf.c))
HEADERS := $(wildcard *.h ../Sources/C/CPrograms/include/cprograms_layout.h \
	../Sources/C/CWatch/*.h ../Sources/C/CWatch/include/*.h)

all: $(OBJECTS)

# DWARF goes, BTF stays.
$(OUTPUT)/%.o: %.bpf.c $(HEADERS) Makefile
	$(SWIFT_CLANG) $(FLAGS) -c $< -o $@.tmp
	$(LLVM_OBJCOPY) --strip-debug $@.tmp $@
	rm -f $@.tmp

.PHONY: all
