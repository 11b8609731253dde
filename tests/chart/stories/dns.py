"""A plain upgrade stalls no write, although each DNS cache keeps a pod's former address for 30 seconds."""

import socket

from harness.api import NAMESPACE
from harness.load import Load
from harness.pods import assert_clean_stops, pods
from harness.release import CHART, UPGRADE, brokers, create_topic, wait_for_rollout
from harness.shell import sh, step, wait_for

CLUSTER = {"machines": 3, "dns-cache": 30}


def play():
    sh(f"helm install highwater {CHART} --wait")
    create_topic("orders")
    load = Load()
    before = pods()
    for it in before:
        cache_at_its_end(it)

    step("an upgrade with the chart's defaults")
    sh(f"{UPGRADE} --set podLabels.round=one")
    wait_for_rollout()
    # The last pod gets its leaderships back after the rollout.
    wait_for("each broker leads again", lambda: all(broker["leaders"] for broker in brokers().values()))
    load.wait_for_writes(250)
    load.check()

    for old, new in zip(before, pods()):
        assert new.address != old.address
        assert "DNS caches" not in old.log("highwater"), "a new cluster has no former addresses to wait for"
        assert "until DNS caches no longer hold" in new.log("highwater"), new.log("highwater")
    assert_clean_stops()


def cache_at_its_end(pod):
    """Makes the worst case: another client of the producer's cache looks the pod up just before its address goes."""
    def look_up():
        pod.on_deletion = lambda: None
        assert socket.gethostbyname(f"{pod.name}.highwater-nodes.{NAMESPACE}.svc.cluster.local") == pod.address
    pod.on_deletion = look_up
