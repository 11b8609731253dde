"""Cuts a leader off from other nodes, while a producer and a consumer that use only this broker still reach it.

Arguments: the binary, and `all` or `controller` for the other end of the cut. `late` is like `all`, with a further
producer that starts during the cut. Run it in new namespaces for the network, mounts and process ids. It is the router
between the namespaces of three nodes.
"""

import json
import os
import socket
import subprocess
import sys
import time
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

DEADLINE_S = 60
HOSTS = {node: f"10.77.{node}.2" for node in (1, 2, 3)}
PORTS = {"listeners.plaintext": 9092, "cluster_listener": 9093, "admin_listener": 9094, "replica_listener": 9095}


def shell(script):
    subprocess.run(["sh", "-ec", script], check=True)


def wait_for(what, condition):
    deadline = time.monotonic() + DEADLINE_S
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out: {what}"
        time.sleep(0.1)
    return result


def start_node(binary, node):
    host = HOSTS[node]
    shell(f"""
        ip netns add n{node}
        ip link add to{node} type veth peer name eth0 netns n{node}
        ip address add 10.77.{node}.1/24 dev to{node}
        ip link set to{node} up
        ip -n n{node} address add {host}/24 dev eth0
        ip -n n{node} link set eth0 up
        ip -n n{node} link set lo up
        ip -n n{node} route add default via 10.77.{node}.1""")
    controllers = [f"{other}@{HOSTS[other]}:9093" for other in HOSTS]
    config = f'node_id = {node}\ndata_dir = "/run/data{node}"\ncontrollers = {controllers}\n'
    for name, port in PORTS.items():
        config += f'[{name}]\nbind = "{host}:{port}"\nadvertised = "{host}:{port}"\n'
    path = Path(f"/run/{node}.toml")
    path.write_text(config + '[kafka]\n"highwater.balance.enable" = "false"\n')
    subprocess.Popen(["ip", "netns", "exec", f"n{node}", binary, "serve", "--config", path])


def is_open(node):
    with socket.socket() as connection:
        return connection.connect_ex((HOSTS[node], 9092)) == 0


def find_controller(binary):
    command = [binary, "quorum", "describe", "--admin", f"{HOSTS[1]}:9094", "-o", "json"]
    return json.loads(subprocess.run(command, check=False, stdout=subprocess.PIPE).stdout or "{}").get("leader")


def main(binary, other_end):
    assert os.getpid() == 1, "this script changes mounts and routes, so it needs namespaces of its own"
    shell("mount -t tmpfs tmpfs /run; echo 1 >/proc/sys/net/ipv4/ip_forward")
    if other_end == "late":
        os.environ["HIGHWATER_KAFKA_HIGHWATER_ISOLATED_CLOSE_MS"] = "3000"
    for node in HOSTS:
        start_node(binary, node)
    wait_for("all brokers listen", lambda: all(map(is_open, HOSTS)))
    controller = wait_for("a controller", lambda: find_controller(binary))
    leader, third = HOSTS.keys() - {controller}
    settings = {"bootstrap.servers": HOSTS[leader]}
    admin = AdminClient(settings)
    admin.create_topics([NewTopic("t", 1, replica_assignment=[[leader, third, controller]])])["t"].result(DEADLINE_S)
    producer = Producer({**settings, "enable.idempotence": True})
    consumer = Consumer({**settings, "group.id": "readers", "enable.auto.commit": False})
    consumer.assign([TopicPartition("t", 0, 0)])

    def pass_record(value, producer=producer):
        producer.produce("t", value)
        assert producer.flush(DEADLINE_S) == 0, f"the producer is stuck with '{value}'"
        record = wait_for(f"the consumer reads '{value}'", lambda: consumer.poll(0.1))
        assert record.value() == value.encode(), record.error() or record.value()

    def current_leader():
        return observer.list_topics("t", DEADLINE_S).topics["t"].partitions[0].leader

    pass_record("before the cut")
    for other in [controller] if other_end == "controller" else [controller, third]:
        shell(f"iptables -A FORWARD -i to{leader} -o to{other} -j DROP")
        shell(f"iptables -A FORWARD -i to{other} -o to{leader} -j DROP")
    pass_record("during the cut")
    if other_end == "late":
        wait_for("the broker listens again", lambda: is_open(leader))
        pass_record("from a new client", Producer(settings))
    shell("iptables -F")
    observer = AdminClient({"bootstrap.servers": HOSTS[controller]})
    wait_for("the broker leads again", lambda: current_leader() == leader)
    pass_record("after the cut")


if __name__ == "__main__":
    main(*sys.argv[1:])
