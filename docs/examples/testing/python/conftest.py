import highwater
import pytest


@pytest.fixture(scope="session")
def session_cluster():
    with highwater.Cluster(nodes=3) as cluster:
        yield cluster


@pytest.fixture
def shared_cluster(session_cluster):
    session_cluster.heal()
    return session_cluster
