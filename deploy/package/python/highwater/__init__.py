"""Runs a Highwater cluster inside a test.

    with highwater.Cluster(nodes=3) as cluster:
        cluster.create_topic("orders")
        cluster.kill(cluster.leader("orders"))

With pytest, the fixture `highwater_cluster` gives each test such a cluster.
"""

from .binary import find_binary
from .cluster import Cluster
from .errors import CommandError, HighwaterError

__all__ = ["Cluster", "CommandError", "HighwaterError", "find_binary"]
