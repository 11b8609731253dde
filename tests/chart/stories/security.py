"""A secure release has racks, tokens, users and load balancers, all by the manual's commands."""

import http.client
import ssl

from harness import api
from harness.cloud import provide_load_balancers
from harness.load import INSIDE, Load
from harness.pods import assert_clean_stops, pod
from harness.release import (
    HOST,
    UPGRADE,
    brokers,
    create_topic,
    type_in,
    wait_for_service,
)
from harness.shell import sh, step

CLUSTER = {}


def play():
    provide_load_balancers()
    type_in("certificate")
    type_in("secrets")
    api.call("PATCH", f"{api.CORE}/secrets/highwater-tokens", {"stringData": {"records": "0123456789abcdef\r\n"}})
    type_in("secure")
    assert "records viewer+records sha256:" in pod(0).execute("cat /run/highwater/admin-tokens")
    assert sorted(broker["rack"] for broker in brokers().values()) == ["zone-a", "zone-b", "zone-c"]
    create_topic("orders")
    wait_for_service(3)
    assert scrape("a wrong token") == 401 and scrape(api.secret("highwater-tokens", "viewer")) == 200
    password = api.secret("shop-login", "password")
    subjects = f"curl -sS --cacert ca.crt https://{HOST}:8081/subjects"
    assert "401" in sh(subjects) and sh(f"{subjects} -u 'shop:{password}'").strip() == "[]"

    login = {"security.protocol": "SASL_SSL", "ssl.ca.location": "ca.crt", "sasl.mechanism": "SCRAM-SHA-512",
             "sasl.username": "shop", "sasl.password": password}
    load = Load(INSIDE | login)
    first = pod(0)
    type_in("load balancers")
    assert first.exit_code == 0

    step("a new password")
    api.call("PATCH", f"{api.CORE}/secrets/shop-login", {"stringData": {"password": "another password"}})
    load.check(login | {"bootstrap.servers": "kafka.example.com:9096"})
    sh(UPGRADE)
    outside = "kcat -L -b kafka.example.com:9096 " + " ".join(f"-X {key}={value}" for key, value in login.items())
    assert "2.kafka.example.com:9096" in sh(f"{outside} -m 60 -X 'sasl.password=another password'")
    assert "uthentication" in sh(outside, fails=True)
    assert_clean_stops()


def scrape(token):
    """Asks a pod for its metrics as the ServiceMonitor prescribes, and returns the status."""
    connection = http.client.HTTPSConnection(HOST, 9094, context=ssl.create_default_context(cafile="ca.crt"))
    connection.request("GET", "/metrics", headers={"Authorization": f"Bearer {token}"})
    return connection.getresponse().status
