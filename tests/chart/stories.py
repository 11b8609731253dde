"""Installs and changes the chart with the commands of docs/deploy/kubernetes.md, while a producer writes.

Arguments: the story, the directory of Kubernetes' programs, the broker's binary, and an empty directory.
"""

import base64
import http.client
import json
import os
import re
import ssl
import sys
import time
import urllib.request
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
)
from control_plane import CORE, NAMESPACE, ControlPlane, in_background, sh, wait_for
from kubelet import Kubelet
from network import Network

REPOSITORY = Path(__file__).resolve().parents[2]
HOST = f"highwater.{NAMESPACE}.svc.cluster.local"
SERVICE = f"{HOST}:9092"
UPGRADE = "helm upgrade highwater deploy/helm/highwater --reuse-values"
THROTTLED = "follower.replication.throttled.replicas"
PARTITIONS = 8


def step(text):
    print(f"{time.monotonic() - BEGAN:4.0f} s  {text}", flush=True)


def type_in(name):
    """Runs the block of the manual below `<!-- runs: NAME -->`."""
    step(name)
    page = (REPOSITORY / "docs/deploy/kubernetes.md").read_text()
    output = sh(re.search(rf"<!-- runs: {name} -->\n```sh\n(.*?)```", page, re.DOTALL)[1])
    assert "PodSecurity" not in output, output


def pod(number):
    return [it for it in KUBELET.named("highwater-") if it.name == f"highwater-{number}"][-1]


def ask(command):
    return json.loads(pod(0).execute(f"highwater {command} -o json"))


def brokers():
    return {broker["id"]: broker for broker in ask("broker list")["brokers"]}


def assert_members(nodes, voters):
    members = ask("quorum describe")["members"]
    assert sorted(member["node"] for member in members) == list(brokers()) == list(range(nodes)), members
    assert sorted(member["node"] for member in members if member["voter"]) == list(range(voters)), members


def wait_for_rollout():
    sh("kubectl rollout status statefulset/highwater --timeout 240s")


def assert_clean_stops():
    for stopped in KUBELET.named("highwater-"):
        if stopped.spec["restartPolicy"] == "Always" and stopped.exit_code is not None:
            log = stopped.log()
            assert stopped.exit_code == 0 and "handing over leaders" in log and "stopping anyway" not in log, log


class Load:
    """Writes numbered records to the topic orders, and checks at the end that each is there once."""

    def __init__(self, settings):
        self.producer = Producer({**settings, "enable.idempotence": True, "log_level": 0})
        self.sent, self.errors, self.is_running, self.has_ended = 0, [], True, False
        in_background(self.write)

    def write(self):
        while self.is_running:
            self.producer.produce("orders", f"{self.sent:1000}", partition=self.sent % PARTITIONS,
                                  on_delivery=lambda error, _: error and self.errors.append(error))
            self.sent += 1
            self.producer.poll(0)
            time.sleep(0.02)
        self.has_ended = True

    def check(self, settings):
        self.is_running = False
        wait_for("the producer ends", lambda: self.has_ended)
        assert self.producer.flush(120) == 0 and not self.errors, self.errors
        consumer = Consumer({**settings, "group.id": "shop", "enable.auto.commit": False, "enable.partition.eof": True})
        consumer.assign([TopicPartition("orders", number, 0) for number in range(PARTITIONS)])
        read, ends = [], 0
        while ends < PARTITIONS:
            record = consumer.poll(120)
            assert record is not None and (not record.error() or record.error() == KafkaError._PARTITION_EOF), record
            if record.error():
                ends += 1
            else:
                read.append(int(record.value()))
        consumer.close()
        assert sorted(read) == list(range(self.sent)), f"{self.sent} records were written, and {len(read)} read"
        step(f"all {self.sent} records are there once")


def life():
    type_in("install")
    assert_members(nodes=3, voters=3)
    wait_for("the Service has its pods", lambda: all(NETWORK.backends.values()))
    with urllib.request.urlopen(f"http://{HOST}:9094/") as console:
        assert "<html" in console.read().decode()
    assert len({pod(number).spec["nodeName"] for number in range(3)}) == 3
    pod(0).execute(f"highwater topic create orders --partitions {PARTITIONS} --config {THROTTLED}=*")
    inside = {"bootstrap.servers": SERVICE}
    load = Load(inside)

    step("a rolling update waits for a replica that cannot catch up")
    admin = AdminClient({**inside, "log_level": 0})

    def set_rate(rate):
        entry = ConfigEntry("follower.replication.throttled.rate", rate, incremental_operation=AlterConfigOpType.SET)
        (done,) = admin.incremental_alter_configs([ConfigResource("broker", "2", incremental_configs=[entry])]).values()
        done.result()

    set_rate("1")
    first = [pod(number) for number in range(3)]
    # The volumes share this machine's disk, which may be too full for the balancer's default.
    config = json.dumps({"highwater.balance.disk.free.percent": 0})
    sh(f"{UPGRADE} --set minReadySeconds=0,external.type=NodePort,external.allowAnonymous=true "
       f"--set-json 'config={config}'")
    wait_for("the new pod catches up", lambda: pod(2) is not first[2] and "out of sync" in pod(2).readiness)
    sent = load.sent
    wait_for("the producer goes on", lambda: load.sent > sent + 400)
    eviction = "kubectl create --raw %s/pods/highwater-0/eviction -f - <<<'%s'"
    body = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "highwater-0"}})
    assert "disruption budget" in sh(eviction % (CORE, body), check=False)
    assert not pod(2).is_ready and not first[0].is_deleted and not first[1].is_deleted
    set_rate("52428800")
    wait_for_rollout()
    assert [it.exit_code for it in first] == [0, 0, 0]

    second = [pod(number) for number in range(3)]
    type_in("grow")
    wait_for("the new broker gets replicas", lambda: (it := brokers()[3])["replicas"] >= 4 and not it["arriving"])
    assert_members(nodes=4, voters=3)

    step("two brokers cannot hold three replicas")
    sh(f"{UPGRADE} --set replicas=2", check=False)
    log = KUBELET.named("highwater-before-change")[-1].log()
    assert "refused to lower replicas to 2" in log, log
    assert not any(broker["draining"] for broker in brokers().values()) and not pod(3).is_deleted

    # The leaving node is a voter, as after `highwater quorum` or with more voters.
    pod(0).execute("highwater quorum add 3")
    pod(0).execute("highwater quorum remove 1")
    type_in("shrink")
    assert_members(nodes=3, voters=3)
    assert "under-replicated 0" in pod(0).execute("highwater cluster status")

    step("the removed node returns with its old volume, and leaves by a rollback")
    sh(f"{UPGRADE} --set replicas=4")
    wait_for_rollout()
    assert_members(nodes=4, voters=3)
    assert not brokers()[3]["draining"]
    sh("helm rollback highwater")
    assert_members(nodes=3, voters=3)
    assert second == [pod(number) for number in range(3)], "scaling restarts no other pod"

    step("a voter loses its volume")
    sh("kubectl delete pvc data-highwater-1 --wait=false; kubectl delete pod highwater-1")
    wait_for("the new pod is ready", lambda: pod(1) is not second[1] and pod(1).is_ready)
    members = ask("quorum describe")["members"]
    (voter,) = [member["directory_id"] for member in members if member["node"] == 1 and member["voter"]]
    assert voter in pod(1).log() and voter not in second[1].log(), "the new volume votes"

    node_port = API.call("GET", f"{CORE}/services/highwater-external")["spec"]["ports"][0]["nodePort"]
    outside = {"bootstrap.servers": f"10.96.200.1:{node_port}"}
    advertised = AdminClient(outside).list_topics(timeout=60).brokers.values()
    assert all(broker.host.startswith("10.96.200.") for broker in advertised), advertised
    load.check(outside)
    assert_clean_stops()


def secret(name, key):
    return base64.b64decode(API.call("GET", f"{CORE}/secrets/{name}")["data"][key]).decode()


def scrape(token):
    """Asks a pod for its metrics as the ServiceMonitor prescribes, and returns the status."""
    connection = http.client.HTTPSConnection(HOST, 9094, context=ssl.create_default_context(cafile="ca.crt"))
    connection.request("GET", "/metrics", headers={"Authorization": f"Bearer {token}"})
    return connection.getresponse().status


def security():
    type_in("certificate")
    type_in("secrets")
    API.call("PATCH", f"{CORE}/secrets/highwater-tokens", {"stringData": {"records": "0123456789abcdef\r\n"}})
    type_in("secure")
    assert "records viewer+records sha256:" in pod(0).execute("cat /run/highwater/admin-tokens")
    assert sorted(broker["rack"] for broker in brokers().values()) == ["zone-a", "zone-b", "zone-c"]
    pod(0).execute(f"highwater topic create orders --partitions {PARTITIONS}")
    wait_for("the Service has its pods", lambda: all(NETWORK.backends.values()))
    assert scrape("a wrong token") == 401 and scrape(secret("highwater-tokens", "viewer")) == 200
    password = secret("shop-login", "password")
    login = {"security.protocol": "SASL_SSL", "ssl.ca.location": "ca.crt", "sasl.mechanism": "SCRAM-SHA-512",
             "sasl.username": "shop", "sasl.password": password}
    load = Load({**login, "bootstrap.servers": SERVICE})
    first = pod(0)
    type_in("load balancers")
    assert first.exit_code == 0

    step("a new password")
    API.call("PATCH", f"{CORE}/secrets/shop-login", {"stringData": {"password": "another password"}})
    load.check({**login, "bootstrap.servers": "kafka.example.com:9096"})
    sh(UPGRADE)
    outside = "kcat -L -b kafka.example.com:9096 " + " ".join(f"-X {key}={value}" for key, value in login.items())
    assert "2.kafka.example.com:9096" in sh(f"{outside} -m 60 -X 'sasl.password=another password'")
    assert "uthentication" in sh(outside, check=False)
    assert_clean_stops()


def one_node():
    sh("helm install highwater deploy/helm/highwater --set replicas=1,minReadySeconds=0 --wait")
    pod(0).execute(f"highwater topic create orders --partitions {PARTITIONS}")
    inside = {"bootstrap.servers": SERVICE}
    load = Load(inside)
    for replicas in [3, 1]:
        step(f"{replicas} nodes")
        sh(f"{UPGRADE} --set replicas={replicas} --wait")
        wait_for_rollout()
        assert_members(nodes=replicas, voters=replicas)
    step("the volume outlives the release")
    sh("helm uninstall highwater --wait")
    wait_for("the pod is gone", lambda: not API.call("GET", f"{CORE}/pods/highwater-0"))
    sh("helm install highwater deploy/helm/highwater --set replicas=1 --wait")
    load.check(inside)


BEGAN = time.monotonic()
STORY, TOOLS, BINARY, DIRECTORY = sys.argv[1], *map(Path, sys.argv[2:])
for variable in [name for name in os.environ if name.lower().endswith("_proxy") or name.startswith("HELM_")]:
    del os.environ[variable]
os.environ.update(PATH=f"{TOOLS}:{os.environ['PATH']}:/usr/sbin", HOME=str(DIRECTORY))
os.chdir(DIRECTORY)
os.symlink(REPOSITORY / "deploy", "deploy")
API = ControlPlane(DIRECTORY)
NETWORK = Network(API)
KUBELET = Kubelet(API, NETWORK, BINARY)
try:
    {"life": life, "security": security, "one_node": one_node}[STORY]()
except Exception:
    print(sh("kubectl get pods,events"))
    for shown in KUBELET.named("")[-5:]:
        print(f"--- {shown.directory.name}: {shown.readiness}", *shown.log().splitlines()[-12:], sep="\n")
    raise
step("done")
