"""Does the work of a cloud's load balancers and of external-dns. kube-proxy then serves their addresses."""

from harness import api
from harness.shell import in_background

DNS_ANNOTATION = "external-dns.alpha.kubernetes.io/hostname"


def provide_load_balancers():
    def follow():
        addresses = {}
        for _, service in api.watch(f"{api.CORE}/services"):
            name = service["metadata"]["name"]
            if service["spec"]["type"] != "LoadBalancer" or name in addresses:
                continue
            addresses[name] = f"10.96.201.{len(addresses) + 1}"
            if host := service["metadata"].get("annotations", {}).get(DNS_ANNOTATION):
                # The cluster has mounted a file of its own there.
                with open("/etc/hosts", "a") as hosts:
                    print(addresses[name], host, file=hosts)
            status = {"loadBalancer": {"ingress": [{"ip": addresses[name]}]}}
            api.call("PATCH", f"{api.CORE}/services/{name}/status", {"status": status})
    in_background(follow)
