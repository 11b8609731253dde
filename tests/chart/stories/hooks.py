"""The hooks pass a first sync, refuse a new name and missing passwords, and outlive a lost machine."""

from harness.faults import operate
from harness.load import Load
from harness.pods import named, pods
from harness.release import CHART, UPGRADE, create_topic, install, type_in
from harness.shell import in_background, sh, step, wait_for

CLUSTER = {"machines": 4, "dns-cache": 2}
LOGINS = ("tls.secretName=highwater-tls,tls.betweenNodes=accept,admin.tokenSecretName=highwater-tokens,"
          "auth.enabled=true,auth.users[0].name=shop")


def play():
    step("Argo CD runs the hooks of an upgrade before the installation too")
    sh(f"helm template highwater {CHART} --show-only templates/hooks.yaml | kubectl create -f -")
    sh("kubectl wait --for condition=Complete job/highwater-check job/highwater-before-change --timeout 120s")
    sh("kubectl delete jobs --all")

    install()
    create_topic("orders")
    load = Load()
    first = pods()

    step("values that would stop all nodes, or lock all clients out")
    assert "fullnameOverride=highwater" in sh(f"{UPGRADE} --set fullnameOverride=kafka", fails=True)
    assert "writes would stop" in sh(rf"{UPGRADE} --set 'config.min\.insync\.replicas=3'", fails=True)
    type_in("certificate")
    type_in("secrets")
    assert "Secret shopp is missing" in sh(f"{UPGRADE} --set '{LOGINS},auth.users[0].secretName=shopp'", fails=True)
    wrong_acl = "auth.users[0].secretName=shop-login,auth.acls[0]=shop may juggle topic orders"
    assert "auth.acls is wrong" in sh(f"{UPGRADE} --set '{LOGINS},{wrong_acl}'", fails=True)

    step("the pod of a rollback's hook lands on a machine that has just died")
    used = {it.machine for it in first}
    (spare,) = {f"machine-{number}" for number in range(1, 5)} - used
    sh(f"kubectl cordon {' '.join(used)}")
    operate("off", spare)
    earlier = named("highwater-check")
    rollback = in_background(lambda: sh("helm rollback highwater 1 --timeout 4m"))
    wait_for("the hook's pod is on that machine",
             lambda: any(it.machine == spare for it in named("highwater-check") if it not in earlier))
    sh(f"kubectl uncordon {' '.join(used)}")
    rollback.join()
    assert pods() == first and not any(it.is_deleted for it in first)
    load.check()
