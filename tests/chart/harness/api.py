"""Calls the API server. A story asks several times a second, for which kubectl would be too slow."""

import base64
import functools
import json
import ssl
import urllib.error
import urllib.request

from harness.shell import sh

NAMESPACE = "streams"
CORE = f"/api/v1/namespaces/{NAMESPACE}"


@functools.cache
def credentials():
    config = json.loads(sh("kubectl config view --flatten --output json"))
    cluster, user = config["clusters"][0]["cluster"], config["users"][0]["user"]
    authority = base64.b64decode(cluster["certificate-authority-data"]).decode()
    return cluster["server"], user["token"], ssl.create_default_context(cadata=authority)


def request(method, path, body=None, timeout=60):
    server, token, tls = credentials()
    content = "application/merge-patch+json" if method == "PATCH" else "application/json"
    headers = {"Authorization": f"Bearer {token}", "Content-Type": content}
    data = None if body is None else json.dumps(body).encode()
    prepared = urllib.request.Request(server + path, data, headers, method=method)
    return urllib.request.urlopen(prepared, context=tls, timeout=timeout)


def call(method, path, body=None):
    """Returns the response, or None if the object is gone or was replaced."""
    try:
        with request(method, path, body) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        if error.code in (404, 409):
            return None
        raise RuntimeError(f"{method} {path}: {error.code} {error.read().decode()}") from None


def get(path):
    return call("GET", path)


def watch(path):
    """Yields the type and the object of each event."""
    # A start at the newest version would wait for a report of progress, which conda-forge's etcd does not send.
    with request("GET", f"{path}?watch=true&resourceVersion=0&timeoutSeconds=86400", timeout=None) as response:
        for event in map(json.loads, response):
            assert event["type"] != "ERROR", event
            yield event["type"], event["object"]
    raise RuntimeError(f"the API server has ended the watch of {path}")


def is_ready(found):
    """Tells whether a pod or a node has the condition Ready."""
    return any(it["type"] == "Ready" and it["status"] == "True" for it in found["status"].get("conditions", []))


def secret(name, key):
    return base64.b64decode(get(f"{CORE}/secrets/{name}")["data"][key]).decode()
