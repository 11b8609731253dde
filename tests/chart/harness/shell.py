"""Commands, waits and threads."""

import os
import subprocess
import threading
import time
import traceback

BEGAN = time.monotonic()


def step(text):
    print(f"{time.monotonic() - BEGAN:4.0f} s  {text}", flush=True)


def sh(script, fails=False):
    """Runs shell commands, and returns their output. They must succeed, or else fail, as `fails` says."""
    done = subprocess.run(["bash", "-euo", "pipefail", "-c", script], text=True, stdin=subprocess.DEVNULL,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
    assert (done.returncode != 0) == fails, f"{script}\nended with {done.returncode}:\n{done.stdout}"
    return done.stdout


def wait_for(what, condition, seconds=180):
    """Returns the condition's first true value."""
    deadline = time.monotonic() + seconds
    while not (found := condition()):
        assert time.monotonic() < deadline, f"waited {seconds} s until {what}"
        time.sleep(0.3)
    return found


def in_background(work):
    """Runs a function on a thread. Its failure ends the story."""
    def guarded():
        try:
            work()
        except Exception:  # noqa: BLE001
            traceback.print_exc()
            os._exit(1)
    thread = threading.Thread(target=guarded, daemon=True)
    thread.start()
    return thread
