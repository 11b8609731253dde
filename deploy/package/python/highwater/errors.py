"""The errors of this package."""

import shlex
from collections.abc import Sequence


class HighwaterError(Exception):
    """A cluster did not start, a command failed, or an awaited state did not come in time."""


class CommandError(HighwaterError):
    """A `highwater` command ended with an exit code other than 0."""

    def __init__(self, arguments: Sequence[str], returncode: int, stdout: str, stderr: str) -> None:
        super().__init__(arguments, returncode, stdout, stderr)
        self.arguments = list(arguments)
        self.returncode = returncode
        self.stdout = stdout
        self.stderr = stderr

    def __str__(self) -> str:
        reason = self.stderr.strip() or self.stdout.strip()
        return f"`highwater {shlex.join(self.arguments)}` ended with exit code {self.returncode}:\n{reason}"
