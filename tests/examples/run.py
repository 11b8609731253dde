"""Types the commands of a page in docs/develop against a running dev cluster, and checks their results.

A block below `<!-- runs: NAME -->` runs as it stands, in a copy of the language's directory of docs/examples. If a
`text` block follows it, the commands must print those lines.
"""
import argparse
import contextlib
import fcntl
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

DOCS = Path(__file__).resolve().parents[2] / "docs"
DEADLINE_SECONDS = 120
# The first run of a command may download and compile its client.
BUILD_DEADLINE_SECONDS = 1200
LANGUAGES = ["python", "java", "go", "javascript", "rust"]
BLOCK = re.compile(r"<!-- runs: ([^\n]+) -->\n```sh\n(.*?)```\n(?:\n```text\n(.*?)```)?", re.DOTALL)


def wait_for(what, condition, seconds=DEADLINE_SECONDS):
    start = time.monotonic()
    while not (value := condition()):
        waited = time.monotonic() - start
        assert waited < seconds, f"not within {seconds} s: {what}"
        time.sleep(min(0.05 + waited / 8, 0.5))
    return value


def blocks(page):
    """Returns the commands and the output of each marked block, by its name."""
    text = (DOCS / "develop" / f"{page}.md").read_text()
    return {name: (commands, output) for name, commands, output in BLOCK.findall(text)}


def prepare(language, cache):
    """Returns a copy of a language's examples with their libraries. It is kept until they change."""
    source, copy = DOCS / "examples" / language, cache / language
    # .ci/tools installs Python's client.
    install = "" if language == "python" else blocks(language).get("install", [""])[0]
    names = ["pom.xml", "package.json"]
    wanted = install + "".join((source / name).read_text() for name in names if (source / name).exists())
    stamp = copy / "installed"
    cache.mkdir(parents=True, exist_ok=True)
    with open(cache / f"{language}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        is_installed = stamp.exists() and stamp.read_text() == wanted
        if not is_installed:
            shutil.rmtree(copy, ignore_errors=True)
        ignored = shutil.ignore_patterns("lib", "node_modules", "target")
        shutil.copytree(source, copy, ignore=ignored, copy_function=copy_if_changed, dirs_exist_ok=True)
        if not is_installed:
            subprocess.run(["sh", "-ec", install], cwd=copy, check=True, timeout=BUILD_DEADLINE_SECONDS)
            stamp.write_text(wanted)
    return copy


def copy_if_changed(source, target):
    """Leaves an equal file alone, because another test may be reading it."""
    if not os.path.exists(target) or Path(source).read_bytes() != Path(target).read_bytes():
        shutil.copy(source, target)


class Shell:
    """Commands that run in a process group of their own."""

    def __init__(self, commands, directory, environment, scratch):
        self.commands = commands
        files = Path(tempfile.mkdtemp(dir=scratch))
        self.out, self.err = files / "out", files / "err"
        # The trap makes the shell outlive Ctrl-C, and so wait for the program.
        with self.out.open("w") as out, self.err.open("w") as err:
            self.process = subprocess.Popen(
                ["sh", "-ec", f"trap : INT\n{commands}"], cwd=directory, env=environment, stdin=subprocess.PIPE,
                stdout=out, stderr=err, start_new_session=True, text=True)

    def lines(self):
        return self.out.read_text().splitlines()

    def runs(self):
        return self.process.poll() is None

    def send(self, number):
        if self.runs():
            os.killpg(self.process.pid, number)

    def wait_for(self, what, condition):
        def is_met():
            assert self.runs(), f"the commands ended before this: {what}"
            return condition()
        return wait_for(what, is_met)

    def finish(self, seconds=DEADLINE_SECONDS):
        return self.process.wait(seconds)

    def press_ctrl_c(self):
        self.send(signal.SIGINT)
        code = self.finish()
        # After Ctrl-C, `go run` exits with 1. It prints the program's own code unless that is 0.
        if self.commands.startswith("go run") and "exit status" not in self.err.read_text():
            code = 0
        assert code in (0, 128 + signal.SIGINT), f"Ctrl-C made this fail: {self.commands}"

    def kill(self):
        self.send(signal.SIGKILL)
        self.finish()

    def show(self):
        ends = [line[:300] for file in (self.out, self.err) for line in file.read_text().splitlines()[-15:]]
        print(f"--- {self.commands.strip()} (exit code {self.process.poll()})", *ends, sep="\n", file=sys.stderr)


class Reader:
    """A reader of one page, with shells that find `highwater` and the cluster."""

    def __init__(self, options, scratch):
        self.options, self.scratch, self.shells = options, scratch, []
        self.blocks = blocks(options.page)
        language = {"event-sourcing": "python", "stream-processing": "java"}.get(options.page, options.page)
        self.directory = prepare(language, options.cache) if language in LANGUAGES else scratch
        self.environment = {
            **os.environ,
            "PATH": f"{options.highwater.parent}:{os.environ['PATH']}",
            "BOOTSTRAP_SERVERS": options.bootstrap,
            "HIGHWATER_BOOTSTRAP": options.bootstrap,
            "HIGHWATER_ADMIN": options.admin,
            # Streams keeps its state in the temporary directory. The other options save CPU time.
            "JAVA_TOOL_OPTIONS": f"-Djava.io.tmpdir={scratch} -Xmx192m -XX:+UseSerialGC -XX:TieredStopAtLevel=1",
            "CARGO_TARGET_DIR": str(self.directory / "target"),
        }

    def shell(self, commands, **variables):
        if not self.options.cargo:
            commands = commands.replace("cargo run --bin ", f"'{self.options.highwater.parent}'/examples/")
        self.shells.append(Shell(commands, self.directory, {**self.environment, **variables}, self.scratch))
        return self.shells[-1]

    def start(self, block, **variables):
        return self.shell(self.blocks[block][0], **variables)

    def shown(self, block):
        """Returns the output that the page shows for a block. Partitions have no order, so it is sorted."""
        return sorted(self.blocks[block][1].splitlines())

    def run(self, block, seconds=DEADLINE_SECONDS):
        shell = self.start(block)
        assert shell.finish(seconds) == 0, f"the block '{block}' failed"
        assert not self.shown(block) or sorted(shell.lines()) == self.shown(block), f"'{block}' prints other lines"

    def highwater(self, *arguments, text=""):
        done = subprocess.run(
            [self.options.highwater, *arguments], env=self.environment, input=text, capture_output=True, text=True,
            timeout=DEADLINE_SECONDS, check=False)
        assert done.returncode == 0, f"highwater {arguments} failed: {done.stderr}"
        return done.stdout

    def describe(self, kind, name):
        """Returns the description of a group or transaction, or an empty one while there is none."""
        try:
            return json.loads(self.highwater(kind, "describe", name, "-o", "json"))
        except AssertionError:
            return {}

    def records(self, topic):
        lines = self.highwater("consume", topic, "--from-beginning", "--until-end", "-o", "json").splitlines()
        return [json.loads(line) for line in lines]

    def committed(self, group):
        """Returns the sum of a group's offsets."""
        return sum(max(each["committed"] or 0, 0) for each in self.describe("group", group).get("partitions", []))

    def owners(self, group):
        return {each["member"] for each in self.describe("group", group).get("partitions", [])} - {None}

    def node(self, action, node):
        self.highwater("dev", action, str(node), "--dir", self.options.dir)


def by_key(records):
    values = {}
    for record in records:
        values.setdefault(record["key"], []).append(record["value"])
    return values


@contextlib.contextmanager
def flowing_orders(reader):
    """Writes about 100 different orders a second, so that each fault hits a program at work."""
    writer, stop = reader.shell("highwater produce orders --key-separator :"), threading.Event()

    def write():
        number = 0
        while not stop.wait(0.1):
            writer.process.stdin.writelines(f"customer-{n % 7}:item {n}\n" for n in range(number, number + 10))
            writer.process.stdin.flush()
            number += 10
        writer.process.stdin.close()

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
    assert writer.finish() == 0, "the orders were not written"


def wait_for_progress(reader, program):
    before = reader.committed("billing")
    program.wait_for("more orders are billed", lambda: reader.committed("billing") > before)


def freeze_in_transaction(reader, program, transactional_id):
    """Stops the program with SIGSTOP at a moment when it has an open transaction with receipts."""
    def is_open():
        transaction = reader.describe("txn", transactional_id)
        has_receipts = any(each["topic"] == "receipts" for each in transaction.get("partitions", []))
        return transaction.get("state") == "Ongoing" and has_receipts

    def freeze():
        program.send(signal.SIGSTOP)
        # The second look sees a commit that was on its way.
        if is_open() and is_open():
            return True
        program.send(signal.SIGCONT)
        # Orders have piled up, so the next transaction is about to begin.
        time.sleep(0.02)
        return False

    deadline = time.monotonic() + DEADLINE_SECONDS
    while not freeze():
        assert program.runs() and time.monotonic() < deadline, "the program opens no transaction"


def refuse_receipts(reader, program):
    """Makes the brokers refuse receipts until the program has given up a transaction, and must read its batch again."""
    reader.highwater("topic", "config", "set", "receipts", "max.message.bytes=1")
    program.wait_for("a transaction fails", lambda: re.search("aborting: |starting again: ", program.err.read_text()))
    reader.highwater("topic", "config", "unset", "receipts", "max.message.bytes")


def assert_one_receipt_each(reader, program):
    orders = reader.records("orders")
    program.wait_for("all orders are billed", lambda: reader.committed("billing") == len(orders))
    wanted = by_key({**order, "value": f"paid for {order['value']}"} for order in orders)

    def all_receipts():
        receipts = reader.records("receipts")
        return by_key(receipts) if len(receipts) >= len(orders) else None

    assert wait_for("each order has a receipt", all_receipts) == wanted, "receipts are repeated, missing or reordered"
    print(f"{len(orders)} orders have one receipt each")


def first_id(reader):
    return "billing" if reader.options.page == "javascript" else "billing-1"


def language(reader):
    """Runs the three programs. The last one meets refused writes, SIGKILL, and the death of a node."""
    reader.run("topics")
    reader.run("producer", BUILD_DEADLINE_SECONDS)
    orders = reader.records("orders")
    assert by_key(orders) == {"alice": ["a book", "a lamp"], "carol": ["a pen"]}, orders

    consumer = reader.start("consumer")
    consumer.wait_for("the consumer prints the orders", lambda: sorted(consumer.lines()) == reader.shown("consumer"))
    consumer.wait_for("the consumer commits", lambda: reader.committed("shipping") == 3)
    consumer.press_ctrl_c()
    if reader.options.page != "rust":
        assert not reader.describe("group", "shipping")["members"], "the consumer leaves its group"

    program = reader.start("exactly once")
    with flowing_orders(reader):
        wait_for_progress(reader, program)
        refuse_receipts(reader, program)
        wait_for_progress(reader, program)
        freeze_in_transaction(reader, program, first_id(reader))
        program.kill()
        program = reader.start("exactly once")
        wait_for_progress(reader, program)
        # The node dies while it coordinates an open transaction.
        freeze_in_transaction(reader, program, first_id(reader))
        reader.node("kill", reader.describe("txn", first_id(reader))["coordinator"])
        program.send(signal.SIGCONT)
        wait_for_progress(reader, program)
    assert_one_receipt_each(reader, program)
    program.press_ctrl_c()
    partitions = {(order["key"], order["partition"]) for order in reader.records("orders")}
    assert {(each["key"], each["partition"]) for each in reader.records("receipts")} == partitions, "not murmur2"


def two_copies(reader):
    """A second copy joins. The first hangs in a transaction until it has lost its partitions, and then wakes."""
    reader.run("topics")
    reader.run("producer", BUILD_DEADLINE_SECONDS)
    first = reader.start("exactly once")
    with flowing_orders(reader):
        wait_for_progress(reader, first)
        if reader.options.page == "javascript":
            freeze_in_transaction(reader, first, "billing")
            second = reader.start("exactly once")
            wait_for_progress(reader, second)
            first.send(signal.SIGCONT)
            # The first copy may see a timeout before it sees the fence. Its new producer then fences the second copy.
            wait_for("one copy exits", lambda: not (first.runs() and second.runs()))
            if first.runs():
                first, second = second, first
            assert first.finish() == 1, "the fenced copy exits"
        else:
            second = reader.start("exactly once", INSTANCE="2")
            second.wait_for("both copies have partitions", lambda: len(reader.owners("billing")) == 2)
            wait_for_progress(reader, second)
            freeze_in_transaction(reader, first, "billing-1")
            second.wait_for("the first copy is out", lambda: len(reader.describe("group", "billing")["members"]) == 1)
            first.send(signal.SIGCONT)
            first.wait_for("the first copy is back", lambda: len(reader.owners("billing")) == 2)
            wait_for_progress(reader, first)
            first.press_ctrl_c()
        wait_for_progress(reader, second)
    assert_one_receipt_each(reader, second)


def settings(reader):
    shell = reader.start("session")
    assert shell.finish() == 0
    assert ["consumer.session.timeout.ms", "group", "no", "10000"] in [line.split() for line in shell.lines()]


def log_aggregation(reader):
    reader.run("topics")
    log = reader.directory / "app.log"
    log.write_text("INFO started\n")
    shipper = reader.start("ship")
    shipper.wait_for("the first line arrives", lambda: reader.records("logs"))
    with log.open("a") as file:
        file.write("ERROR the payment service does not respond\n")
    shipper.wait_for("the second line arrives", lambda: len(reader.records("logs")) == 2)
    reader.run("search")


def event_sourcing(reader):
    reader.run("topics")
    reader.run("commands")
    # A commit returns before its marker is written.
    wait_for("both events are committed", lambda: len(reader.records("account-events")) >= 2)
    reader.run("history")
    refused = reader.shell("python3 account.py withdraw alice 71")
    assert refused.finish() == 1 and "refused: alice has only 70" in refused.err.read_text()
    # The balance allows one of these. Each may be fenced, but the writer that takes the id last is not.
    rivals = [reader.shell("python3 account.py withdraw alice 70") for _ in range(4)]
    assert [rival.finish() for rival in rivals].count(0) <= 1
    wait_for("a withdrawal is stored", lambda: len(reader.records("account-events")) >= 3)
    assert [json.loads(event["value"])["amount"] for event in reader.records("account-events")] == [100, 30, 70]


def stream_processing(reader):
    reader.run("topics")
    reader.start("count")
    reader.run("orders")


RECIPES = {
    "settings": settings, "log-aggregation": log_aggregation, "event-sourcing": event_sourcing,
    "stream-processing": stream_processing,
}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--cache", type=Path, required=True, help="directory for the copies and their libraries")
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("prepare", help="only fetch the libraries")
    page = commands.add_parser("page", help="run a page")
    page.add_argument("page", choices=[*LANGUAGES, *RECIPES])
    page.add_argument("--highwater", type=Path, required=True, help="the binary; examples/ beside it has Rust's")
    for name in ("--dir", "--bootstrap", "--admin"):
        page.add_argument(name, required=True, help="of the cluster")
    page.add_argument("--two-copies", action="store_true", help="run two copies of the exactly-once program")
    page.add_argument("--cargo", action="store_true", help="build Rust's examples with their own Cargo.toml")
    options = parser.parse_args()
    if options.command == "prepare":
        for each in LANGUAGES:
            prepare(each, options.cache)
        return
    # A shell that starts this script in the background has turned Ctrl-C off, and the programs would inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    with tempfile.TemporaryDirectory(prefix="highwater-examples-") as scratch:
        reader = Reader(options, Path(scratch))
        try:
            RECIPES.get(options.page, two_copies if options.two_copies else language)(reader)
        except BaseException:
            for shell in reader.shells:
                shell.show()
            raise
        finally:
            for shell in reader.shells:
                shell.kill()


if __name__ == "__main__":
    main()
