"""The reasons and refusals of RBAC, in the words of kube-apiserver."""

from __future__ import annotations

from apimachinery.objects import Object
from tests.apiserver.auth.permissions import RBAC, grant, rule
from tests.apiserver.harness import Harness, run

LOCAL = f"{RBAC}/namespaces/default"
GROUP = "rbac.authorization.k8s.io"


def binding(kind: str, role: str, *subjects: Object) -> Object:
    return {"metadata": {"name": role}, "roleRef": {"kind": kind, "name": role}, "subjects": list(subjects)}


def test_a_reason_names_the_binding_or_the_missing_role() -> None:
    async def test(api: Harness) -> None:
        async def reason(
            user: str, verb: str, resource: str = "pods", group: str = "", namespace: str = "default"
        ) -> str:
            wanted = {"verb": verb, "group": group, "resource": resource, "namespace": namespace}
            review = {"spec": {"user": user, "resourceAttributes": wanted}}
            found = await api.ok("POST", "/apis/authorization.k8s.io/v1/subjectaccessreviews", review)
            return str(found["status"].get("reason", ""))

        account, user = {"kind": "ServiceAccount", "name": "s"}, {"kind": "User", "name": "u"}
        await grant(api, "u", rule("", "pods", "get"))
        await api.ok("POST", f"{LOCAL}/rolebindings", binding("ClusterRole", "view", account, user))
        await api.ok("POST", f"{LOCAL}/rolebindings", binding("Role", "lost", user))
        assert (
            await reason("u", "get")
            == 'RBAC: allowed by ClusterRoleBinding "u" of ClusterRole "u" to User "u"'
        )
        assert await reason("system:serviceaccount:default:s", "get") == (
            'RBAC: allowed by RoleBinding "view/default" of ClusterRole "view" to ServiceAccount "s/default"'
        )
        assert await reason("u", "delete") == f'rbac: RBAC: role.{GROUP} "lost" not found'
        assert await reason("u", "list", namespace="other") == ""
        leader = "system:serviceaccount:kube-system:leader-election-controller"
        assert "leader-locking" in await reason(
            leader, "update", "leases", "coordination.k8s.io", "kube-system"
        )
        await api.ok(
            "GET",
            f"{RBAC}/namespaces/kube-system/rolebindings/system::extension-apiserver-authentication-reader",
        )

    run(test)


def test_refusals_of_the_escalation_check() -> None:
    async def test(api: Harness) -> None:
        await grant(api, "u", rule(GROUP, "*", "create"))
        gathering = {"aggregationRule": {"clusterRoleSelectors": [{"matchLabels": {"a": "b"}}]}}
        for path, body, code, end in (
            (f"{LOCAL}/roles", {"rules": [rule("", "pods", "get", "list")]}, 403, 'Verbs:["get" "list"]}'),
            (
                f"{LOCAL}/roles",
                {"rules": [{"verbs": ["put"], "nonResourceURLs": ["/"]}]},
                403,
                'Verbs:["put"]}',
            ),
            (f"{RBAC}/clusterroles", gathering, 403, "cluster-admin privileges to use the aggregationRule"),
            (f"{RBAC}/clusterrolebindings", binding("Role", "a"), 400, "Namespace parameter required."),
            (f"{RBAC}/clusterrolebindings", binding("Other", "a"), 422, '"ClusterRole"'),
        ):
            response = await api.call("POST", path, {"metadata": {"name": "a"}, **body}, user="u")
            assert response.status_code == code and response.json()["message"].endswith(end), response.text

    run(test)
