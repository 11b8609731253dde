"""Stands in for cluster DNS, kube-proxy and a cloud's load balancers. It follows the real EndpointSlices."""

import contextlib
import itertools
import random
import socket
import time

from control_plane import CORE, NAMESPACE, in_background, sh

GATEWAY = "10.244.0.1"
DNS_ANNOTATION = "external-dns.alpha.kubernetes.io/hostname"


class Network:
    def __init__(self, api):
        self.api = api
        self.hosts = api.directory / "hosts"
        self.hosts.write_text("127.0.0.1 localhost\n")
        # For each address on which a Service listens, the addresses of its pods.
        self.backends = {}
        self.pod_numbers, self.balancer_numbers = itertools.count(2), itertools.count(1)
        sh(f"""mount --bind {self.hosts} /etc/hosts
               mount -t tmpfs none /run
               ip link add pods type bridge
               ip address add {GATEWAY}/24 dev pods
               ip link set pods address 02:00:00:00:00:01 up""")
        in_background(self.follow)

    def add_pod(self):
        """Returns the name of a new network namespace, and its address. No address is used twice."""
        number = next(self.pod_numbers)
        name, address = f"pod{number}", f"10.244.0.{number}"
        sh(f"""ip netns add {name}
               ip link add {name} type veth peer name eth0 netns {name}
               ip link set {name} master pods up
               ip -n {name} address add {address}/24 dev eth0
               ip -n {name} link set eth0 up
               ip -n {name} link set lo up
               ip -n {name} route add default via {GATEWAY}""")
        return name, address

    def follow(self):
        while True:
            slices = self.api.items(f"/apis/discovery.k8s.io/v1/namespaces/{NAMESPACE}/endpointslices")
            names = [("127.0.0.1", "localhost")]
            for service in self.api.items(f"{CORE}/services"):
                name = service["metadata"]["name"]
                own = [it for it in slices if it["metadata"]["labels"]["kubernetes.io/service-name"] == name]
                names += self.serve(service, own)
            # The file is mounted, so it cannot be replaced. A fixed length needs no truncation.
            with open(self.hosts, "r+") as hosts:
                hosts.write("".join(f"{address} {name}\n" for address, name in names).ljust(4095) + "\n")
            time.sleep(0.5)

    def serve(self, service, slices):
        """Forwards the Service's ports, and returns its DNS records."""
        spec, name = service["spec"], service["metadata"]["name"]
        domain = f"{name}.{NAMESPACE}.svc.cluster.local"
        pods = [pod for it in slices for pod in it["endpoints"] or [] if pod["conditions"]["ready"]]
        if spec["clusterIP"] == "None":
            return [(pod["addresses"][0], f"{pod['hostname']}.{domain}") for pod in pods]
        names, addresses = [(spec["clusterIP"], domain)], [spec["clusterIP"]]
        for ingress in service["status"]["loadBalancer"].get("ingress", []):
            addresses.append(ingress["ip"])
            if host := service["metadata"].get("annotations", {}).get(DNS_ANNOTATION):
                names.append((ingress["ip"], host))
        if spec["type"] == "LoadBalancer" and len(addresses) == 1:
            ingress = [{"ip": f"10.96.201.{next(self.balancer_numbers)}"}]
            self.api.call("PATCH", f"{CORE}/services/{name}/status", {"status": {"loadBalancer": {"ingress": ingress}}})
        targets = {port["name"]: port["port"] for it in slices for port in it["ports"] or []}
        for port in spec["ports"]:
            fronts = [(address, port["port"]) for address in addresses]
            fronts += [("0.0.0.0", port["nodePort"])] if "nodePort" in port else []
            for front in fronts:
                is_new = front not in self.backends
                self.backends[front] = [(pod["addresses"][0], targets.get(port["name"], 0)) for pod in pods]
                if is_new:
                    in_background(self.accept, socket.create_server(front), front)
        return names

    def accept(self, listener, front):
        while True:
            in_background(self.forward, listener.accept()[0], self.backends[front])

    def forward(self, client, backends):
        refused = contextlib.suppress(OSError, IndexError)
        with client, refused, socket.create_connection(random.choice(backends), timeout=3) as pod:
            pod.settimeout(None)
            in_background(copy, pod, client)
            copy(client, pod)


def copy(source, target):
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
            target.sendall(data)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)
