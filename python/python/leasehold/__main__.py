"""`python -m leasehold` runs the `leasehold` command that was installed with this package."""

import os
import signal
import sys
from importlib import metadata


def _main() -> None:
    commands = [
        file.locate()
        for distribution in metadata.distributions(name="leasehold-lock")
        for file in distribution.files or []
        if file.parts[-2:] == ("bin", "leasehold") and os.path.isfile(file.locate())
    ]
    if not commands:
        sys.exit(
            "leasehold: this installation has no `leasehold` command, which only wheels contain;"
            " build it with `cargo install --locked --path cli` in a checkout"
        )
    # Python ignores these signals, and a program that the command runs would inherit that.
    for number in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(number, signal.SIG_DFL)
    os.execv(commands[0], ["leasehold", *sys.argv[1:]])


if __name__ == "__main__":
    _main()
