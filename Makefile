# SPDX-License-Identifier: Apache-2.0
#
# The usual targets; what they do is in .ci, so that CI and people run the same.

.PHONY: help build quick test check demo bench soak search chaos install uninstall deb rpm tarball
.PHONY: image manifests plugin clean soak-night soak-parts bench-clients bench-wireguard release
.PHONY: site

FOLDER = public
RUNS =
SHARDS =
# $(call chosen,DEFAULT): the runs and shards that the caller has named, or else DEFAULT.
chosen = $(or $(strip $(RUNS) $(SHARDS)),$(1))
new_seed = $${WEFT_SEED:-$$(shuf -n 1 -i 2-1000000000)}

help: ## list the targets
	@sed -nE 's/^([a-z-]+):.*## (.*)/  make \1\t\2/p' Makefile

build: ## install what is missing, build the programs as they ship
	@WEFT_BUILD=release .ci/run install:build build

quick: ## linters, house rules and unit tests for what has changed
	@.ci/run install lint tidy changed

test: ## the unit tests, and the main job on real hosts; the last line counts them
	@.ci/run install
	@.ci/test test

check: ## all that CI runs: make demo, make test, linters, and a real test of every feature
	@.ci/run

demo: ## two encrypted hosts on AF_XDP with two containers each, on this machine
	@.ci/run install:demo demo

bench: build ## measure this machine: .build/bench.html and docs/reference/performance.md
	@.ci/run install
	@.build/release/pktbench all --full --seconds 0.3 --json .build/bench.json \
		--html .build/bench.html
	@.build/release/pktbench report .build/bench.json --svg docs/reference/performance.svg \
		--markdown docs/reference/performance.md README.md
	@.build/release/pktbench report .build/bench.json --plot wait --svg docs/reference/wait.svg

bench-wireguard: ## count instructions in QEMU, against the kernel's WireGuard and ESP
	@test -n "$$WEFT_BIN_DIR" || $(MAKE) --no-print-directory build
	@.ci/run install:counting
	@WEFT_UPDATE_DOCS=1 Tests/VirtualMachine/run wireguard

bench-clients: ## hold restarts, NAT paths, queries, the proxy and more to their speed targets
	@.ci/run install:soak
	@.ci/test --again speed-hosts speed-containers crowd speed-paths

soak: ## all other tests, which a release requires; or only RUNS=speed, or SHARDS="nat weave"
	@if command -v python3 >/dev/null; then .ci/test --list $(call chosen,soak) >/dev/null; fi
	@.ci/run install:soak
	@.ci/test $(call chosen,soak)

search: ## the soak's runs of behaviour with a new seed; takes RUNS and SHARDS
	@WEFT_SEED=$(new_seed) $(MAKE) --no-print-directory soak RUNS="$(call chosen,behaviour)"

soak-night: ## all tests at full counts, one at a time; takes many hours
	@.ci/run install:soak
	@WEFT_SOAK=1 .ci/test --lanes 1 test ci soak

soak-parts: ## list the soak's tests and runs, with their costs and what has passed
	@.ci/test --list $(call chosen,soak)

chaos: build ## random combinations of features, then injected faults, for 30 minutes each
	@.ci/run install
	@export WEFT_BIN_DIR=.build/release WEFT_SEED=$(new_seed); \
		Tests/Clients/combinations && Tests/Clients/chaos

install: ## build and install below PREFIX (/usr/local), or into DESTDIR
	@test -n "$$WEFT_BIN_DIR" || .ci/run install:packaging
	@packaging/install

uninstall: ## remove what make install has installed
	@packaging/install --remove

deb: ## packages for Debian and Ubuntu, in .build-package; WEFT_ARCH=arm64 for that
	@test -n "$$WEFT_BIN_DIR" || .ci/run install:packaging
	@packaging/deb

rpm: ## the same for RHEL, Amazon Linux and their kin; needs rpmbuild
	@test -n "$$WEFT_BIN_DIR" || .ci/run install:packaging
	@packaging/rpm

tarball: ## the same for any system, with a script that installs it
	@test -n "$$WEFT_BIN_DIR" || .ci/run install:packaging
	@packaging/tarball

image: $(if $(WEFT_ARCH)$(WEFT_BIN_DIR),,build) ## the image for Kubernetes
	@test -n "$$WEFT_BIN_DIR" || .ci/run install:packaging
	@packaging/image

manifests: ## render charts/weft into configs/kubernetes; needs helm
	@packaging/manifests

plugin: ## the managed plugin for Docker's swarm, in .build/docker-plugin
	@packaging/docker-plugin .build/docker-plugin

release: ## add this commit to the signed downloads in FOLDER (public); docs/how-to/release.md
	@.ci/run install:release
	@packaging/publish "$(FOLDER)"
	@files=$$(packaging/release) && packaging/publish "$(FOLDER)" "$$files"

site: ## the manual as a site, in .build/site; needs mkdocs-material
	@packaging/site .build/site

clean: ## remove everything that was built
	rm -rf .build .build-*
