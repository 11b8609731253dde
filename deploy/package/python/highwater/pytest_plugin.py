"""The fixture `highwater_cluster` and the marker `highwater`.

pytest loads this module in every run of the environment, so it must use no API that pytest 7 lacks.
"""

from collections.abc import Generator, Iterator
from typing import Any

import pytest

from .cluster import Cluster

_CLUSTER_ATTRIBUTE = "_highwater_cluster"


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line(
        "markers",
        "highwater(nodes=3, configs={}, options=[]): the number of nodes of the fixture highwater_cluster, "
        "its broker configs, and further options of `highwater dev`",
    )


@pytest.fixture
def highwater_cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """A new Highwater cluster for this test. It has three nodes, unless the marker `highwater` says otherwise."""
    marker = request.node.get_closest_marker("highwater")
    with Cluster(*marker.args, **marker.kwargs) if marker else Cluster() as cluster:
        setattr(request.node, _CLUSTER_ATTRIBUTE, cluster)
        yield cluster


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any]:
    """Adds the ends of the nodes' logs to the report of a failure, also for clusters from the user's own fixtures."""
    report = (yield).get_result()
    if report.failed and report.when != "teardown":
        # If another fixture fails, ours may be missing from the test's arguments.
        values = [getattr(item, _CLUSTER_ATTRIBUTE, None), *getattr(item, "funcargs", {}).values()]
        for cluster in dict.fromkeys(value for value in values if isinstance(value, Cluster)):
            report.sections.append((f"Highwater at {cluster.bootstrap}", cluster.logs()))
