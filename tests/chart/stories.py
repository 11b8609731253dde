"""Installs and changes the chart with the commands of docs/deploy/kubernetes.md, while a producer writes.

Arguments: the story, the directory of Kubernetes' programs, the broker's binary, and an empty directory.
"""

import base64
import http.client
import json
import os
import re
import shutil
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
    name = f"highwater-{number}" if number < 1000 else f"highwater-controller-{number}"
    return [it for it in KUBELET.named(name) if it.name == name][-1]


def ask(command):
    return json.loads(pod(0).execute(f"highwater {command} -o json"))


def brokers():
    return {broker["id"]: broker for broker in ask("broker list")["brokers"]}


def assert_members(nodes, voters):
    members = ask("quorum describe")["members"]
    assert sorted(member["node"] for member in members) == list(brokers()) == list(range(nodes)), members
    assert sorted(member["node"] for member in members if member["voter"]) == list(range(voters)), members


def wait_for_rollout():
    sh("kubectl rollout status deployment/highwater-guard --timeout 400s")


def may_evict(number):
    """Asks the API server for an eviction, as a dry run."""
    name = pod(number).name
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
    try:
        return API.call("POST", f"{CORE}/pods/{name}/eviction?dryRun=All", eviction) is not None
    except RuntimeError as error:
        assert "violate the pod's disruption budget" in str(error), error
        return False


def wait_for_evictable(expected, among=range(3)):
    wait_for(f"only the pods {expected} may be evicted", lambda: [it for it in among if may_evict(it)] == expected, 90)


def wait_for_guard(words):
    """Waits until the guard's last decision has these words."""
    def decision():
        return KUBELET.named("highwater-guard")[-1].log().strip().split("\n")[-1].split(". ")[0]
    wait_for(f"the guard says: {words}", lambda: words in decision())


def assert_refused(values, advice):
    sh(f"{UPGRADE} --set {values}", check=False)
    log = KUBELET.named("highwater-before-change")[-1].log()
    assert advice in log, log


def assert_clean_stops():
    for stopped in KUBELET.named("highwater-"):
        if stopped.container["name"] == "highwater" and stopped.exit_code is not None:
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
    with urllib.request.urlopen(f"http://{HOST}:8081/subjects") as registry:
        assert json.load(registry) == []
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
    assert not may_evict(0)
    assert not pod(2).is_ready and not first[0].is_deleted and not first[1].is_deleted
    set_rate("52428800")
    wait_for_rollout()
    assert [it.exit_code for it in first] == [0, 0, 0]

    second = [pod(number) for number in range(3)]
    type_in("grow")
    wait_for("the new broker gets replicas", lambda: (it := brokers()[3])["replicas"] >= 4 and not it["arriving"])
    assert_members(nodes=4, voters=3)

    step("two brokers cannot hold three replicas")
    assert_refused("replicas=2,updates.allowDowntime=true", "refused to lower replicas to 2")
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


def failures():
    sh("helm install highwater deploy/helm/highwater --set minReadySeconds=2 --wait")
    pod(0).execute(f"highwater topic create orders --partitions {PARTITIONS}")
    inside = {"bootstrap.servers": SERVICE}
    load = Load(inside)
    wait_for_evictable([0, 1, 2])
    first = [pod(number) for number in range(3)]

    step("with a dead node, no other one is evicted, and no upgrade begins")
    first[0].is_broken = True
    wait_for_evictable([0])
    assert_refused("podLabels.round=one", "updates.force")
    first[0].is_broken = False
    wait_for_evictable([0, 1, 2])

    step("topics without a replica to spare")
    pod(0).execute("highwater topic create single --partitions 1 --replicas 1")
    wait_for_evictable([])
    assert_refused("podLabels.round=one", "updates.allowDowntime")
    sh(UPGRADE)
    pod(0).execute("highwater topic create strict --partitions 1 --config min.insync.replicas=3")
    pod(0).execute("highwater topic delete single")
    sh("kubectl rollout restart statefulset/highwater")
    wait_for_guard("only with updates.allowDowntime")
    assert not any(it.is_deleted for it in first) and not any(map(may_evict, range(3)))

    step("a pod fails in the middle of an update")
    KUBELET.broken = {"highwater-0", "highwater-2"}
    pod(0).execute("highwater topic delete strict")
    wait_for("the first pod is replaced", lambda: pod(2) is not first[2])
    first[0].is_broken, pod(2).is_broken = True, False
    wait_for("the failed pod is replaced next", lambda: pod(0) is not first[0])
    wait_for_guard("highwater-0 is not ready")
    sent = load.sent
    wait_for("the producer goes on", lambda: load.sent > sent + 300)
    assert not first[1].is_deleted
    KUBELET.broken, pod(0).is_broken = set(), False
    wait_for_rollout()
    assert first[1].exit_code == 0
    load.check(inside)

    step("with two dead nodes, the last one stays until an upgrade is forced")
    second = [pod(number) for number in range(3)]
    second[0].is_broken = second[1].is_broken = True
    wait_for_evictable([])
    assert_refused("podLabels.round=two", "updates.force")
    sh("kubectl rollout restart statefulset/highwater")
    wait_for_guard("no node can tell")
    assert not any(it.is_deleted for it in second)
    type_in("repair")

    step("a rollback replaces only the pod that a wrong value broke")
    third = [pod(number) for number in range(3)]
    KUBELET.broken = {"highwater-2"}
    sh(f"{UPGRADE} --set podLabels.round=wrong")
    wait_for("the first pod is replaced", lambda: pod(2) is not third[2])
    KUBELET.broken = set()
    sh("helm rollback highwater --wait")
    assert pod(2).is_ready and not third[0].is_deleted and not third[1].is_deleted
    load.check(inside)


def dedicated():
    Path("values.yaml").write_text(json.dumps({
        "replicas": 2, "minReadySeconds": 0, "antiAffinity": "preferred", "controllers": {"dedicated": True},
        "persistence": {"extraDisks": [{"name": "second", "size": "1Gi"}]},
        "serviceAccount": {"annotations": {"example.com/role": "records"}},
        "initContainers": [{"name": "first", "image": "tools", "command": ["echo", "the init container ran"]}],
        "sidecars": [{"name": "beside", "image": "tools", "command": ["sh", "-c", "echo a sidecar; exec sleep 1h"]}],
        "ingress": {"host": "console.example.com", "allowAnonymous": True},
    }))
    sh("helm install highwater deploy/helm/highwater -f values.yaml --wait")

    def assert_voters(count):
        members = {member["node"]: member["voter"] for member in ask("quorum describe")["members"]}
        assert members == {0: False, 1: False} | dict.fromkeys(range(1000, 1000 + count), True), members
        assert list(brokers()) == [0, 1]

    assert_voters(3)
    assert "the init container ran" in pod(0).log() and "a sidecar" in pod(0).log()
    assert API.call("GET", f"{CORE}/serviceaccounts/highwater")["metadata"]["annotations"]["example.com/role"]
    pod(0).execute(f"highwater topic create orders --partitions {PARTITIONS}")
    for disk in ["data", "second"]:
        wait_for(f"the disk {disk} has partitions", lambda at=disk: list(pod(0).volumes[at].glob("data/*/orders-*")))
    wait_for("the Service has only the brokers", lambda: all(len(it) == 2 for it in NETWORK.backends.values()))
    through_ingress = urllib.request.Request(f"http://{HOST}:9094/", headers={"Host": "console.example.com"})
    with urllib.request.urlopen(through_ingress) as console:
        assert "<html" in console.read().decode()
    inside = {"bootstrap.servers": SERVICE}
    load = Load(inside)

    step("a controller fails")
    nodes = [0, 1, 1000, 1001, 1002]
    wait_for_evictable(nodes, among=nodes)
    pod(1000).is_broken = True
    wait_for_evictable([1000], among=nodes)
    pod(1001).execute("highwater broker can-stop 0 --wait 1m")
    assert_refused("podLabels.round=one", "node 1001 cannot stop")
    pod(1000).is_broken = False
    wait_for_evictable(nodes, among=nodes)
    assert "cannot change" in sh(f"{UPGRADE} --set controllers.dedicated=false", check=False)
    for voters in [5, 3]:
        step(f"{voters} controllers")
        sh(f"{UPGRADE} --set voters={voters}")
        wait_for_rollout()
        assert_voters(voters)
    load.check(inside)


def recovery():
    sh("helm install highwater deploy/helm/highwater --set minReadySeconds=0 --wait")
    pod(0).execute(f"highwater topic create orders --partitions {PARTITIONS}")
    inside = {"bootstrap.servers": SERVICE}
    load = Load(inside)
    wait_for("the producer writes", lambda: load.sent > 100)
    step("two pods lose their volumes, and start again with empty ones")
    survivor, lost = pod(0), [pod(1), pod(2)]
    for one in lost:
        one.is_broken = True
    wait_for("their nodes are dead", lambda: not any(one.is_ready for one in lost))
    for one in lost:
        shutil.rmtree(one.volumes["data"] / "data")
        one.is_broken = False
    token = survivor.execute("highwater cluster recover --lost 1,2").split()[-1]
    assert "The cluster was recovered at" in survivor.execute(f"highwater cluster recover --lost 1,2 --execute {token}")
    wait_for_evictable([0, 1, 2])
    assert pod(0) is survivor
    assert_members(nodes=3, voters=3)
    load.check(inside)


def from_git():
    sync = "helm template highwater deploy/helm/highwater --no-hooks --set replicas=1 | kubectl apply -f -"
    sh(sync)
    wait_for_rollout()
    step("the only voter loses its data, and the manifests are applied again")
    first = pod(0)
    first.is_broken = True
    wait_for_guard("highwater-0 is not ready")
    sh(sync)
    shutil.rmtree(first.volumes["data"] / "data")
    first.is_broken = False
    wait_for("the node decides", lambda: first.is_ready or "existing_cluster" in first.readiness)
    assert not first.is_ready, "the empty node has formed a second cluster"
    type_in("new cluster")
    wait_for("a new cluster forms", lambda: pod(0).is_ready)


def released():
    KUBELET.images["highwater:released"] = os.environ["RELEASED_BINARY"]
    sh('helm install highwater "$RELEASED_CHART" --set image.tag=released,minReadySeconds=0 --wait')
    pod(0).execute(f"highwater topic create orders --partitions {PARTITIONS}")
    inside = {"bootstrap.servers": SERVICE}
    load = Load(inside)
    step("the hook judges the released nodes")
    pod(0).execute("highwater topic create strict --partitions 1 --config min.insync.replicas=3")
    assert_refused("image.tag=new", "strict-0 would be below")
    pod(0).execute("highwater topic delete strict")
    upgrades = [(f"{UPGRADE} --set image.tag={tag}", tag) for tag in ["new", "released"]]
    for command, tag in [*upgrades, ("helm rollback highwater 1", "released")]:
        step(command)
        sh(f"{command} --wait")
        assert all(pod(number).container["image"] == f"highwater:{tag}" for number in range(3))
        assert ("HIGHWATER_EXISTING_CLUSTER=any" in pod(0).execute("env")) == command.startswith(UPGRADE)
        wait_for_evictable([0, 1, 2])
    load.check(inside)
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
    subjects = f"curl -sS --noproxy '*' --cacert ca.crt https://{HOST}:8081/subjects"
    assert "401" in sh(subjects) and sh(f"{subjects} -u 'shop:{password}'").strip() == "[]"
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
    assert not may_evict(0)
    assert_refused("podLabels.round=one", "updates.allowDowntime")
    sh(f"{UPGRADE} --set updates.allowDowntime=true")
    wait_for_evictable([0], among=[0])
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
STORIES = [life, failures, dedicated, released, recovery, from_git, security, one_node]
try:
    {story.__name__: story for story in STORIES}[STORY]()
except Exception:
    print(sh("kubectl get pods,events"))
    for shown in KUBELET.named("")[-5:] + KUBELET.named("highwater-guard")[-1:]:
        print(f"--- {shown.directory.name}: {shown.readiness}", *shown.log().splitlines()[-12:], sep="\n")
    raise
step("done")
