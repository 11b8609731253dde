"""Tests the class `Cluster` of the installed wheel."""

import multiprocessing
import select
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest
from highwater import Cluster, CommandError, HighwaterError, find_binary
from processes import runs


@pytest.fixture
def cluster(shared_cluster):
    """The shared cluster of the manual's conftest.py."""
    return shared_cluster


def processes(cluster):
    return [node["process"] for node in cluster.run_json("dev", "status")["nodes"]]


def in_sync(cluster, topic):
    return sorted(cluster.run_json("topic", "describe", topic)["partitions"][0]["isr"])


def read(cluster, topic):
    return cluster.run("consume", topic, "--from-beginning", "--until-end")


@pytest.mark.parametrize(("fault", "remedy", "state"), [("kill", "start", "stopped"), ("pause", "resume", "paused")])
def test_a_lost_leader_is_replaced_and_comes_back_in_sync(cluster, fault, remedy, state):
    cluster.create_topic(fault)
    cluster.run("produce", fault, input="before\n")
    old = cluster.leader(fault)
    getattr(cluster, fault)(old)
    assert cluster.leader(fault) != old
    assert processes(cluster)[old - 1] == state
    cluster.run("produce", fault, input="after\n")
    getattr(cluster, remedy)(old)
    cluster.wait_in_sync()
    assert in_sync(cluster, fault) == [1, 2, 3]
    assert read(cluster, fault) == "before\nafter\n"


def test_heal_brings_back_a_cluster_without_a_majority(cluster):
    cluster.create_topic("healed")
    cluster.kill(1)
    with pytest.raises(HighwaterError, match="(?s)waited 0.2 s for all replicas to be in sync, but .*no node answers"):
        cluster.wait_in_sync(timeout=0.2)
    cluster.kill(2)
    cluster.pause(3)
    cluster.heal()
    assert processes(cluster) == ["running"] * 3
    assert in_sync(cluster, "healed") == [1, 2, 3]


def test_a_topic_gets_its_partitions_replicas_and_configs(cluster):
    cluster.create_topic("table", 2, replication_factor=1, configs={"retention.ms": 5000, "preallocate": False})
    described = cluster.run_json("topic", "describe", "table")
    assert [[cluster.leader("table", n)] for n in (0, 1)] == [one["replicas"] for one in described["partitions"]]
    assert described["configs"] == {"retention.ms": "5000", "preallocate": "false"}


def test_input_and_output_may_be_larger_than_a_pipe(cluster):
    lines = ("ä" * 500 + "\n") * 300
    cluster.create_topic("large")
    cluster.run("produce", "large", input=lines)
    assert read(cluster, "large") == lines


def test_errors_say_what_is_wrong(cluster):
    cluster.create_topic("small")
    with pytest.raises(CommandError, match="there is no node 4") as raised:
        cluster.kill(4)
    assert raised.value.returncode == 1
    with pytest.raises(CommandError, match="node 2 runs already"):
        cluster.start(2)
    with pytest.raises(HighwaterError, match="small has no partition 1"):
        cluster.leader("small", 1)
    with pytest.raises(HighwaterError, match="there is no topic 'missing'"):
        cluster.leader("missing", timeout=0)
    with pytest.raises(HighwaterError, match="`highwater consume small` did not end within 0.2 s"):
        cluster.run("consume", "small", timeout=0.2)


def test_a_forked_child_uses_the_cluster_and_cannot_end_it(cluster):
    def work():
        with cluster:
            cluster.create_topic("forked")

    child = multiprocessing.get_context("fork").Process(target=work, daemon=True)
    child.start()
    child.join(60)
    assert child.exitcode == 0
    assert "forked" in cluster.run("topic", "list")


def test_a_failed_start_gives_the_reason():
    with pytest.raises(CommandError, match="min.insync.replicas"):
        Cluster(configs={"min.insync.replica": 1})
    with pytest.raises(TypeError, match="list of arguments"):
        Cluster(options="--tiered")


@pytest.mark.highwater(nodes=1, configs={"num.partitions": 4}, options=["--secure"])
def test_the_marker_chooses_nodes_configs_and_options(highwater_cluster):
    assert highwater_cluster.nodes == [1]
    assert (highwater_cluster.client_dir / "java.properties").is_file()
    assert highwater_cluster.run_json("topic", "create", "orders")["partitions"] == 4
    highwater_cluster.run("produce", "orders", input="a book\n")
    assert read(highwater_cluster, "orders") == "a book\n"


def test_the_users_shell_does_not_lead_to_another_binary_or_cluster(tmp_path, monkeypatch):
    other = tmp_path / "highwater"
    other.write_text("#!/bin/sh\nexit 9\n")
    other.chmod(0o755)
    with socket.create_server(("127.0.0.1", 0)) as decoy:
        address = f"127.0.0.1:{decoy.getsockname()[1]}"
        monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
        for command in (["add", "decoy", "--admin", address, "--bootstrap", address], ["use", "decoy"]):
            subprocess.run([find_binary(), "profile", *command], check=True)
        variables = {"ADMIN": address, "BOOTSTRAP": address, "PROFILE": "decoy", "CLIENT_CONFIG": "no", "NODE_ID": "7"}
        for name, value in variables.items():
            monkeypatch.setenv(f"HIGHWATER_{name}", value)
        monkeypatch.setenv("PATH", str(tmp_path))
        find_binary.cache_clear()

        assert find_binary() == Path(sys.prefix, "bin", "highwater").resolve()
        with Cluster(1) as cluster:
            cluster.create_topic("orders")
            cluster.run("produce", "orders", input="a book\n")
            assert read(cluster, "orders") == "a book\n"
        assert select.select([decoy], [], [], 0)[0] == [], "nobody has connected to the decoy"


def test_an_error_in_a_with_block_shows_the_logs_and_ends_the_cluster(capsys):
    with pytest.raises(ZeroDivisionError), Cluster(1) as cluster:
        pid = cluster.run_json("dev", "status")["nodes"][0]["pid"]
        cluster.pause(1)
        raise ZeroDivisionError
    assert "--- node 1, the end of its log" in capsys.readouterr().err
    assert not cluster.dir.exists()
    assert not runs(pid)
    with pytest.raises(HighwaterError, match="the cluster has ended"):
        cluster.kill(1)
    cluster.close()


def test_the_directory_is_removed_even_if_dev_was_killed():
    with Cluster(1) as cluster:
        cluster._process.send_signal(signal.SIGKILL)
    assert not cluster.dir.exists()
