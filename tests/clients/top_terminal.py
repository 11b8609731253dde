"""Uses `highwater top` in a pseudo-terminal: presses keys, kills the node that it asks, and ends it in two ways.

Arguments: the binary, the admin address of node 1, and that node's process id.
"""

import fcntl
import os
import re
import select
import signal
import struct
import subprocess
import sys
import termios
import time

DEADLINE_S = 60
LEAVE_SCREEN, SHOW_CURSOR = b"\x1b[?1049l", b"\x1b[?25h"


class Top:
    def __init__(self, binary, admin):
        self.master, self.slave = os.openpty()
        self.width = 120
        self.resize()
        self.first_modes = self.modes()
        self.process = subprocess.Popen(
            [binary, "top", "--admin", admin],
            stdin=self.slave,
            stdout=self.slave,
            stderr=self.slave,
            env={**os.environ, "TERM": "xterm"},
            start_new_session=True,
        )

    def modes(self):
        """Leaves out the control flags, in which the kernel may spell the same line speed in two ways."""
        input_flags, output_flags, _, *others = termios.tcgetattr(self.slave)
        return input_flags, output_flags, others

    def resize(self):
        self.width = 241 - self.width
        fcntl.ioctl(self.slave, termios.TIOCSWINSZ, struct.pack("HHHH", 40, self.width, 0, 0))

    def read(self):
        output = b""
        while select.select([self.master], [], [], 0.3)[0]:
            output += os.read(self.master, 65536)
        return output

    def wait_for(self, pattern):
        """Waits for a text without its blanks. A new size makes the program draw the whole screen again."""
        deadline = time.monotonic() + DEADLINE_S
        while True:
            self.resize()
            self.process.send_signal(signal.SIGWINCH)
            screen = re.sub(r"\x1b\[[0-9;?]*[A-Za-z]| ", "", self.read().decode(errors="replace"))
            if re.search(pattern, screen):
                return
            assert self.process.poll() is None and time.monotonic() < deadline, f"no {pattern} in {screen}"

    def press(self, keys):
        os.write(self.master, keys)

    def press_while_resized(self, key):
        """Sends a key and the signal of a resize at almost the same moment, and waits until the key was read."""
        self.process.send_signal(signal.SIGWINCH)
        os.sched_yield()
        self.press(key)
        deadline = time.monotonic() + DEADLINE_S
        while select.select([self.slave], [], [], 0)[0]:
            assert time.monotonic() < deadline, "the key is never read"
            while select.select([self.master], [], [], 0.001)[0]:
                os.read(self.master, 65536)

    def assert_restored(self):
        output, deadline = b"", time.monotonic() + DEADLINE_S
        while self.process.poll() is None and time.monotonic() < deadline:
            output += self.read()
        output += self.read()
        assert self.process.poll() == 0, output
        assert LEAVE_SCREEN in output and SHOW_CURSOR in output, output
        assert self.modes() == self.first_modes


def main(binary, admin, pid):
    first, second = Top(binary, admin), Top(binary, admin)
    try:
        first.wait_for("Topicsbyrate.*orders.*vianode1")
        for _ in range(500):
            first.press_while_resized(b"1")
        first.process.terminate()
        first.assert_restored()

        second.wait_for("vianode1")
        second.press(b"3s")
        second.wait_for("Topicsbysize")
        second.press(b"/idl\r")
        second.wait_for("partitionsidle0B")
        os.kill(int(pid), signal.SIGKILL)
        second.press(b"6")
        second.wait_for("node1waslost.*vianode[23]")
        second.press(b"q")
        second.assert_restored()
    finally:
        first.process.kill()
        second.process.kill()


if __name__ == "__main__":
    main(*sys.argv[1:])
