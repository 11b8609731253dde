"""The chart applies its declared topics at the installation and at each upgrade, and deletes none without consent."""

from confluent_kafka.admin import AdminClient, ConfigResource
from harness.load import INSIDE, Load
from harness.pods import pods
from harness.release import (
    PARTITIONS,
    SERVICE,
    UPGRADE,
    create_topic,
    install,
    set_json,
    type_in,
)
from harness.shell import sh, step

CLUSTER = {"machines": 3, "dns-cache": 2}
ORDERS = {"name": "orders", "partitions": PARTITIONS}


def play():
    install({"apply": {"topics": [ORDERS, {"name": "returns", "partitions": 1}]}})
    admin = AdminClient(INSIDE | {"log_level": 0})

    def partitions():
        topics = admin.list_topics(timeout=60).topics
        return {name: len(topic.partitions) for name, topic in topics.items() if not name.startswith("__")}

    assert partitions() == {"orders": PARTITIONS, "returns": 1}
    load = Load()
    before = pods()

    type_in("declare")
    all_three = {"orders": PARTITIONS, "returns": 1, "payments": 6}
    assert partitions() == all_three
    (configs,) = admin.describe_configs([ConfigResource("topic", "payments")]).values()
    retention = configs.result()["retention.ms"]
    assert retention.value == "604800000" and not retention.is_default

    step("a wrong declaration changes nothing")
    wrong = [{"name": "refunds", "partitions": 1}, {"name": "invoices", "configs": {"retention.mss": 1}}]
    assert "retention.mss" in sh(f"{UPGRADE} {set_json({'apply.topics': wrong})}", fails=True)
    assert partitions() == all_three

    step("pruning needs consent, and spares a topic that the release has never declared")
    create_topic("manual")
    sh(f"echo 'a record' | kcat -P -b {SERVICE} -t returns")
    prune = f"{UPGRADE} {set_json({'apply.topics': [ORDERS], 'apply.prune': True})}"
    assert "apply.allowLoss" in sh(prune, fails=True)
    assert partitions() == all_three | {"manual": PARTITIONS}
    sh(f"{prune} --set apply.allowLoss=true")
    assert partitions() == {"orders": PARTITIONS, "manual": PARTITIONS}
    assert pods() == before and not any(it.is_deleted for it in before), "declarations restart no pod"
    load.check()
