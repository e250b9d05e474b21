##@ Packages

# The Rust targets to package for, and the packages: the names of the scripts in packaging/build and packaging/test.
TARGETS ?= $(shell rustc --print host-tuple | sed '/-gnu$$/{p;s/gnu$$/musl/;}')
PACKAGES ?= cli wheel sdist npm wasm jar swift go c crate

.cache/packaging/ready: packaging/build/requirements.txt
	$(create_venv)
	@touch $@

.cache/packaging-test/ready: packaging/test/requirements.txt
	$(create_venv)
	@touch $@

# The two halves of `make package`. A release runs the first on a machine for each target, and the second once.
.PHONY: package-native package-assemble
package-native: preflight .cache/packaging/ready ## Compile the native code of the packages (TARGETS=x86_64-unknown-linux-musl)
	packaging/build/native $(TARGETS)

package-assemble: .cache/packaging/ready node/node_modules/ready $(if $(filter wasm,$(PACKAGES)),build-wasm) ## Assemble the packages from that code
	@for package in $(PACKAGES); do echo "== $$package"; packaging/build/$$package $(TARGETS); done
	@wc -c dist/*/* | awk '$$2 != "total" { printf "%6.1f MB  %s\n", $$1 / 1e6, $$2 }'

.PHONY: package-android package-apple
package-android: preflight .cache/packaging/ready ## Build the AAR from the jar in dist; needs the Android NDK and cargo-ndk
	packaging/build/android
	packaging/build/aar

package-apple: preflight .cache/packaging/ready ## Build the Swift package with an XCFramework for macOS and iOS; needs Xcode
	packaging/build/xcframework

.PHONY: test-packages
test-packages: .cache/packaging-test/ready packaging/test/node_modules/ready node/node_modules/ready ## Install each package from dist into an empty project, and test it there
	@[ -d dist ] || { echo "there are no packages to test: run \`make package\` first" >&2; exit 1; }
	@$(FETCH_SERVER) redis
	$(if $(filter swift,$(PACKAGES)),@$(TOOLCHAIN) swift)
	$(if $(filter go,$(PACKAGES)),@$(TOOLCHAIN) go)
	@$(call summarize,$(addprefix test-package-,$(PACKAGES)))

test-package-%:
	@$(SUITE) run package-$* -- packaging/test/$*

##@ Other platforms

# They run under emulation, which needs Linux on x86-64 with user namespaces, apt-get and micromamba.
EMULATED_TARGETS ?= x86_64-pc-windows-gnu aarch64-unknown-linux-gnu
.PHONY: test-platforms platform-packages test-free-threaded link-macos
test-platforms: platform-packages ## Test the packages for Windows, ARM and free-threaded Python, link for macOS, and type-check for mobile (PACKAGE_PROFILE=dev)
	@$(call summarize,$(addprefix test-platform-,$(EMULATED_TARGETS)) test-free-threaded link-macos check-mobile)

platform-packages: .cache/packaging-test/ready
	@$(FETCH_SERVER) redis
	@$(FETCH_TOOL) wine windows qemu arm64 python314t
	@$(SUBMAKE) package PACKAGES="cli wheel npm jar go" TARGETS="x86_64-unknown-linux-gnu $(EMULATED_TARGETS)"

test-platform-%:
	@$(SUITE) run $* -- packaging/test/platform $*

test-free-threaded:
	@$(SUITE) run free-threaded -- packaging/test/free-threaded

link-macos: preflight .cache/packaging/ready ## Link for macOS on both architectures, without a Mac
	@$(SUITE) run link-macos -- packaging/build/link-macos {aarch64,x86_64}-apple-darwin
