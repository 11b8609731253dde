"""The doctor writes its bundle in a pod with a read-only root, and the file can be copied out."""

import tarfile

from harness.pods import pod
from harness.release import install
from harness.shell import sh

CLUSTER = {"machines": 3, "dns-cache": 2}


def play():
    install()
    assert pod(0).container["securityContext"]["readOnlyRootFilesystem"]
    # The host's disk may be full enough for a warning.
    sh("kubectl exec highwater-0 -- highwater doctor --bundle bundle.tar.gz --fail-on critical")
    sh("kubectl cp highwater-0:bundle.tar.gz bundle.tar.gz")
    with tarfile.open("bundle.tar.gz") as bundle:
        names = bundle.getnames()
    for node in range(3):
        assert any(f"node-{node}" in name for name in names), names
