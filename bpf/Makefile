# SPDX-License-Identifier: GPL-2.0-only OR BSD-2-Clause
#
# Builds the BPF objects that Sources/C/CPrograms embeds, using the Swift toolchain's clang.
# The output is reproducible: .swift-version pins the compiler, and build paths are remapped.
#
#   make -C bpf                 rewrites the committed objects
#   make -C bpf OUTPUT=folder   builds them elsewhere (bpf/check does)
#   SWIFT_CLANG=path            uses another clang, with llvm-objcopy in the same directory

OUTPUT ?= ../Sources/C/CPrograms/objects

# Derive the toolchain's bin directory from its runtime path, lib/swift.
TOOLCHAIN := $(shell swiftc -print-target-info \
	| sed -n 's,.*"runtimeResourcePath": "\(.*\)/lib/swift".*,\1/bin,p')
SWIFT_CLANG ?= $(TOOLCHAIN)/clang
LLVM_OBJCOPY ?= $(dir $(SWIFT_CLANG))llvm-objcopy

# Debian and its derivatives keep asm/ in a multiarch directory, which clang does not search
# when targeting BPF.
HOST := $(shell $(SWIFT_CLANG) -print-target-triple | sed 's,-[^-]*-linux-,-linux-,')

FLAGS := -target bpf -mcpu=v3 -std=gnu17 -O2 -g -Wall -Werror \
	-I ../Sources/C/CPrograms/include -I ../Sources/C/CWatch -idirafter /usr/include/$(HOST) \
	-ffile-prefix-map=$(CURDIR)=. -fdebug-compilation-dir=.

OBJECTS := $(patsubst %.bpf.c,$(OUTPUT)/%.o,$(wildcard *.bpf.c))
HEADERS := $(wildcard *.h ../Sources/C/CPrograms/include/cprograms_layout.h \
	../Sources/C/CWatch/*.h ../Sources/C/CWatch/include/*.h)

all: $(OBJECTS)

# Strip DWARF but keep BTF.
$(OUTPUT)/%.o: %.bpf.c $(HEADERS) Makefile
	$(SWIFT_CLANG) $(FLAGS) -c $< -o $@.tmp
	$(LLVM_OBJCOPY) --strip-debug $@.tmp $@
	rm -f $@.tmp

.PHONY: all
