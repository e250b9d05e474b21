"""`python -m leasehold` runs the `leasehold` command that was installed with this package."""

import os
import signal
import subprocess
import sys
from importlib import metadata

_COMMANDS = (("bin", "leasehold"), ("Scripts", "leasehold.exe"))


def _main() -> None:
    commands = [
        file.locate()
        for distribution in metadata.distributions(name="leasehold-lock")
        for file in distribution.files or []
        if file.parts[-2:] in _COMMANDS and os.path.isfile(file.locate())
    ]
    if not commands:
        sys.exit(
            "leasehold: this installation has no `leasehold` command, which only wheels contain;"
            " build it with `cargo install --locked --path cli` in a checkout"
        )
    if sys.platform == "win32":
        # Windows cannot replace a process. The command receives Ctrl-C by itself.
        for event in (signal.SIGINT, signal.SIGBREAK):
            signal.signal(event, lambda *_: None)
        sys.exit(subprocess.call([commands[0], *sys.argv[1:]]))
    # Python ignores these signals, and a program that the command runs would inherit that.
    for number in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(number, signal.SIG_DFL)
    os.execv(commands[0], ["leasehold", *sys.argv[1:]])


if __name__ == "__main__":
    _main()
