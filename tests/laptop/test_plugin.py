"""Runs pytest with the fixture `highwater_cluster` as a user does, and watches it from outside."""

import json
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest
from processes import runs

pytest_plugins = ["pytester"]


def wait_for(what, condition):
    deadline = time.monotonic() + 90
    while not condition():
        assert time.monotonic() < deadline, f"not in time: {what}"
        time.sleep(0.05)


def test_parallel_workers_get_their_own_clusters_and_failures_show_the_logs(pytester):
    pytester.makepyfile("""
        import time
        from pathlib import Path
        import highwater, pytest

        pytestmark = pytest.mark.highwater(nodes=1)

        @pytest.mark.parametrize("name", ["a", "b"])
        def test_beside_another(highwater_cluster, name):
            highwater_cluster.create_topic("orders")
            Path(f"{name}.ready").touch()
            deadline = time.monotonic() + 60
            while len(list(Path().glob("*.ready"))) < 2:
                assert time.monotonic() < deadline
                time.sleep(0.05)

        def test_fails(highwater_cluster):
            assert False

        @pytest.fixture
        def broken(highwater_cluster):
            raise RuntimeError

        def test_has_a_broken_fixture(broken):
            pass

        @pytest.fixture(scope="session")
        def shared():
            with highwater.Cluster(1) as cluster:
                yield cluster

        def test_fails_on_a_shared_cluster(shared):
            assert False
    """)
    # With `loadgroup` each worker starts with one of the first two tests.
    result = pytester.runpytest_subprocess("-n", "2", "--dist", "loadgroup", "--strict-markers", "-rN", timeout=180)
    result.assert_outcomes(passed=2, failed=2, errors=1)
    starts = [n for n, line in enumerate(result.outlines) if line == "--- node 1, the end of its log"]
    assert len(starts) == 3
    assert all(" INFO " in result.outlines[start + 1] for start in starts)


def test_pytest_7_runs_unrelated_tests_and_the_fixture(pytester, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", os.environ["OLD_PYTEST_PATH"])
    pytester.makepyfile("""
        import pytest

        def test_unrelated():
            assert pytest.__version__.startswith("7.")

        def test_unrelated_fails():
            assert False

        @pytest.mark.highwater(nodes=1)
        def test_fails(highwater_cluster):
            assert False
    """)
    result = pytester.runpytest_subprocess(timeout=180)
    result.assert_outcomes(passed=1, failed=2)
    assert result.outlines.count("--- node 1, the end of its log") == 1


@pytest.mark.parametrize("kill", [os.kill, os.killpg])
def test_nothing_stays_after_sigkill_to_pytest(pytester, kill):
    pytester.makepyfile("""
        import json, signal
        from pathlib import Path

        def test_hangs(highwater_cluster):
            highwater_cluster.kill(3)
            highwater_cluster.start(3)
            highwater_cluster.pause(2)
            pids = [node["pid"] for node in highwater_cluster.run_json("dev", "status")["nodes"]]
            pids.append(highwater_cluster._process.pid)
            Path("written").write_text(json.dumps([str(highwater_cluster.dir), pids]))
            Path("written").rename("cluster.json")
            signal.pause()
    """)
    told = pytester.path / "cluster.json"
    with subprocess.Popen([sys.executable, "-m", "pytest"], start_new_session=True) as tests:
        try:
            wait_for("the cluster runs", lambda: told.exists() or tests.poll() is not None)
            directory, pids = json.loads(told.read_text())
            assert [runs(pid) for pid in pids] == [True] * 4
        finally:
            if tests.returncode is None:
                kill(tests.pid, signal.SIGKILL)
    wait_for("dev and its nodes end", lambda: not any(runs(pid) for pid in pids))
    assert not Path(directory).exists()
