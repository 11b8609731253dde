"""Plays one story inside a running cluster, and describes the cluster if the story fails. tests/chart/play calls it."""

import importlib
import os
import sys
import traceback

from harness import pods
from harness.release import copy_chart
from harness.shell import sh, step


def describe_cluster():
    print(sh("kubectl get pods,poddisruptionbudgets --output wide; kubectl get events | tail -n 15"))
    for pod in pods.named(""):
        for container in [] if pod.is_gone else pod.statuses:
            print(f"--- {container} of {pod}", *pod.log(container).splitlines()[-8:], sep="\n")


def main():
    assert "CLUSTER" in os.environ, "a story runs only inside a cluster; use tests/chart/play"
    copy_chart(os.environ["CHART_COMMIT"], ".")
    pods.follow()
    try:
        importlib.import_module(f"stories.{sys.argv[1]}").play()
        pods.assert_no_restarts()
    except Exception:  # noqa: BLE001
        describe_cluster()
        step(f"failed: {traceback.format_exc()}")
        # A producer with undelivered records would hold up a normal exit.
        os._exit(1)
    step("done")
    os._exit(0)


main()
