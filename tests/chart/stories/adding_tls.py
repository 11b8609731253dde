"""A running cluster gets TLS by the manual's commands. Its clients move to a second listener, and no write stalls."""

from harness.load import Load
from harness.pods import assert_clean_stops, pods
from harness.release import HOST, SERVICE, create_topic, install, type_in
from harness.shell import sh

CLUSTER = {"machines": 3, "dns-cache": 2}
TLS = {"security.protocol": "SSL", "ssl.ca.location": "ca.crt"}


def play():
    install()
    create_topic("orders")
    create_topic("payments")
    plain = Load()
    type_in("certificate")
    type_in("second listener")

    secure = Load(TLS | {"bootstrap.servers": f"{HOST}:9192"}, topic="payments")
    plain.check()
    type_in("only TLS")
    secure.wait_for_writes()
    secure.check(TLS | {"bootstrap.servers": SERVICE})
    assert "Failed to acquire metadata" in sh(f"kcat -L -b {SERVICE} -m 3", fails=True)
    for it in pods():
        assert 'tls.between_nodes = "require"' in it.execute("cat /run/highwater/highwater.toml")
    assert_clean_stops()
