"""Starts and ends the `highwater dev` process that owns the nodes and their directory."""

import json
import os
import selectors
import subprocess
import tempfile
from collections.abc import Sequence
from typing import Any

from .binary import find_binary
from .errors import CommandError, HighwaterError

# Both are longer than the deadlines of `dev` itself, whose errors say more.
START_TIMEOUT_S = 120
STOP_TIMEOUT_S = 60
LOG_VARIABLES = ("HIGHWATER_LOG", "HIGHWATER_LOG_FORMAT")


def clean_environment() -> dict[str, str]:
    """Returns the environment without the variables that could direct a command to another cluster."""
    return {
        name: value for name, value in os.environ.items() if not name.startswith("HIGHWATER_") or name in LOG_VARIABLES
    }


def start(options: Sequence[str]) -> tuple[subprocess.Popen[bytes], dict[str, Any]]:
    """Waits until all nodes are ready. Returns the process, and its description of the cluster."""
    arguments = ["dev", "--port", "0", "--temporary", "--parent", str(os.getpid()), "--output", "json", *options]
    # A pipe for the notes would fill up, because nobody reads them after the start. This file has no name to leave.
    with tempfile.TemporaryFile() as notes:
        process = subprocess.Popen(
            [find_binary(), *arguments],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=notes,
            env=clean_environment(),
            # `dev` must survive a SIGKILL to our process group, so that it can remove the directory.
            start_new_session=True,
        )
        try:
            line = _first_line(process)
            if line:
                return process, json.loads(line)
            returncode = process.wait(STOP_TIMEOUT_S)
            notes.seek(0)
            raise CommandError(arguments, returncode, "", notes.read().decode(errors="replace"))
        except BaseException:
            stop(process)
            raise


def _first_line(process: subprocess.Popen[bytes]) -> bytes:
    assert process.stdout is not None
    with selectors.DefaultSelector() as selector:
        selector.register(process.stdout, selectors.EVENT_READ)
        if not selector.select(START_TIMEOUT_S):
            raise HighwaterError(f"`highwater dev` did not start the cluster within {START_TIMEOUT_S} s")
    return process.stdout.readline()


def stop(process: subprocess.Popen[bytes]) -> None:
    """Ends the nodes, and waits until `dev` has removed their directory."""
    process.terminate()
    try:
        process.communicate(timeout=STOP_TIMEOUT_S)
    except subprocess.TimeoutExpired:
        process.kill()
        process.communicate()
