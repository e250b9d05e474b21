"""Checks the Rust statics, for what clippy cannot express."""

import re
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
BLOCKING_STATIC = re.compile(r"static \w+: (Once|OnceLock|LazyLock)\b")
DIRECTORIES = ["core/src", "core/engine", "core/stores", "bindings/ffi/src", "python/src"]
#: WebAssembly and the fuzzers never fork.
EXEMPT = {"core/engine/src/runtime/hosted.rs", "core/stores/redis/src/fuzz.rs"}


def test_no_static_blocks_while_it_is_initialized() -> None:
    """A child would wait forever for an initialization that its fork interrupted."""
    found = {
        path.relative_to(ROOT).as_posix()
        for directory in DIRECTORIES
        for path in (ROOT / directory).rglob("*.rs")
        if BLOCKING_STATIC.search(path.read_text())
    }
    assert found <= EXEMPT, "use OnceBox or ForkSafeOnce"
