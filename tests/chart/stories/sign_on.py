"""The manual's values for the sign-on connect an issuer with a private CA, and a session outlasts all its pods."""

import re
import time
from pathlib import Path

from confluent_kafka import Producer
from harness import api, issuer
from harness.load import INSIDE
from harness.pods import pods
from harness.release import (
    CHART,
    HOST,
    MANUAL,
    UPGRADE,
    create_topic,
    quick_values,
    set_json,
    type_in,
    wait_for_rollout,
    wait_for_service,
)
from harness.shell import sh, step

CLUSTER = {"machines": 3, "dns-cache": 2}
CONSOLE = f"https://{HOST}:9094"


def play():
    issuer.start("ann", ["billing"])
    type_in("certificate")
    type_in("secrets")
    api.call("PATCH", f"{api.CORE}/secrets/highwater-tokens", {"stringData": {"session": "0123456789abcdef" * 3}})
    sh(f"""kubectl create secret generic console-client --from-literal secret={issuer.CLIENT_SECRET}
        kubectl create secret generic company-ca --from-file ca.crt=issuer-ca.crt
        cat ca.crt issuer-ca.crt >both.crt""")

    step("install")
    values = re.search(r"```yaml\n(admin: [^\n]*\nsignOn:.*?)```", Path(MANUAL).read_text(), re.DOTALL)[1]
    values = values.replace("https://id.example.com", issuer.URL).replace("https://highwater.example.com", CONSOLE)
    Path("values.yaml").write_text(values)
    others = quick_values() | {"tls.secretName": "highwater-tls", "auth.enabled": True}
    sh(f"helm install highwater {CHART} --values values.yaml {set_json(others)} --wait")
    create_topic("pay-orders")
    create_topic("salaries")
    wait_for_service(3)

    step("sign on")
    page = browse("sign-on?return=topics")
    assert "pay-orders" in page and "salaries" not in page, page
    assert "salaries" in browse("topics", f"-H 'authorization: Bearer {issuer.token('bob', ['sre'])}'", jar="other")

    step("tokens on the Kafka port, which restarts all pods")
    before = pods()
    sh(f"{UPGRADE} {set_json({'config': {'sasl.enabled.mechanisms': 'SCRAM-SHA-512,OAUTHBEARER'}})}")
    wait_for_rollout()
    wait_for_service(3)
    assert not set(before) & set(pods())
    assert "pay-orders" in browse("topics"), "the session goes on"
    assert [topics_on_kafka_port(groups) for groups in (["billing"], ["sre"])] == [["pay-orders"], []]


def browse(page, options="", jar="cookies"):
    return sh(f"curl -sSL --fail-with-body --cacert both.crt -b {jar} -c {jar} {options} '{CONSOLE}/console/{page}'")


def topics_on_kafka_port(groups):
    token = issuer.token("ann", groups)
    login = {"security.protocol": "SASL_SSL", "ssl.ca.location": "ca.crt", "sasl.mechanism": "OAUTHBEARER",
             "oauth_cb": lambda _: (token, time.time() + 600)}
    client = Producer(INSIDE | login)
    client.poll(0)
    return list(client.list_topics(timeout=60).topics)
