"""Values that are stored in another form than they were given, and values that only look empty."""

from __future__ import annotations

import pytest

from apimachinery.errors import StatusError
from apimachinery.objects import Object, dig
from apiserver.registry import metadata
from tests.apiserver.harness import DEFAULT_ACCOUNT, PODS, Harness, run
from tests.apiserver.kinds.helpers import cells, kind_of, made, warned
from tests.apiserver.kinds.podparts import container, pod
from tests.apiserver.kinds.writes import refused, with_metadata, write

ACCOUNT = kind_of("", "serviceaccounts")
LEASE = kind_of("coordination.k8s.io", "leases")


def quota(cpu: str) -> Object:
    return made(kind_of("", "resourcequotas"), spec={"hard": {"cpu": cpu}})


@pytest.mark.parametrize(
    ("given", "path", "expected"),
    [
        (quota("0.0001"), "spec.hard.cpu", "1m"),
        (quota("1e-4"), "spec.hard.cpu", "1e-3"),
        (made(LEASE, spec={"renewTime": "0001-01-01T00:00:00.000000Z"}), "spec", {}),
        (made(kind_of("", "secrets"), data={"a": [97]}), "data.a", "YQ=="),
        (made(ACCOUNT, secrets=[{"name": "a", "namespace": "b"}]), "secrets", [{"name": "a"}]),
        (
            with_metadata(pod(), annotations={"pod.beta.kubernetes.io/init-containers": "[]"}),
            "metadata.annotations",
            None,
        ),
    ],
)
def test_stored_values(given: Object, path: str, expected: object) -> None:
    stored, causes = write(given)
    assert (dig(stored, *path.split(".")), causes) == (expected, [])


def test_empty_parameters_are_parameters() -> None:
    spec = {"config": [{"opaque": {"driver": "a", "parameters": {}}}]}
    assert refused(made(kind_of("resource.k8s.io", "deviceclasses"), spec=spec)) == ""


def test_the_status_subresource_of_a_crd_is_a_struct() -> None:
    spec = {"versions": [{"subresources": {"status": True}}]}
    with pytest.raises(StatusError, match="cannot unmarshal bool"):
        write(made(kind_of("apiextensions.k8s.io", "customresourcedefinitions"), spec=spec))


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        (quota("1"), {"a": "b"}),
        (made(kind_of("networking.k8s.io", "servicecidrs"), spec={"cidrs": ["10.9.0.0/24"]}), None),
    ],
)
def test_the_status_of_most_kinds_can_change_labels(given: Object, expected: Object | None) -> None:
    stored, _ = write(with_metadata(given, labels={"a": "b"}), given, status=True)
    assert stored["metadata"].get("labels") == expected


@pytest.mark.parametrize(
    ("values", "shown"), [(["1"], "a in (1),b=1"), (["2", "1", "2"], "a in (1,2,2),b=1")]
)
def test_a_table_keeps_the_form_of_a_selector(values: list[str], shown: str) -> None:
    kind = kind_of("networking.k8s.io", "networkpolicies")
    selector = {
        "matchLabels": {"b": "1"},
        "matchExpressions": [{"key": "a", "operator": "In", "values": values}],
    }
    assert cells(kind, made(kind, spec={"podSelector": selector}))["Pod-Selector"] == shown


def test_only_a_new_annotation_for_mountable_secrets_gets_a_warning() -> None:
    account = with_metadata(made(ACCOUNT), annotations={"kubernetes.io/enforce-mountable-secrets": "true"})
    assert (len(warned(ACCOUNT, account)), warned(ACCOUNT, account, account)) == (1, [])


def test_a_pull_secret_without_a_name_can_be_applied() -> None:
    """Charts render such an entry when their value is empty."""

    async def test(api: Harness) -> None:
        url = "/api/v1/namespaces/default/podtemplates/x?fieldManager=helm"
        headers = {"content-type": "application/apply-patch+yaml"}
        template = made(kind_of("", "podtemplates"), template={"spec": pod(imagePullSecrets=[{}])["spec"]})
        applied = await api.ok("PATCH", url, template, headers=headers)
        assert applied["template"]["spec"]["imagePullSecrets"] == [{}]

    run(test)


def test_the_table_of_endpoints_is_blank_while_none_is_ready() -> None:
    kind = kind_of("", "endpoints")
    waiting = made(kind, subsets=[{"notReadyAddresses": [{"ip": "10.1.1.1"}]}])
    assert [cells(kind, each)["Endpoints"] for each in (made(kind), waiting)] == ["<none>", ""]


def test_only_some_kinds_require_a_domain_in_finalizers() -> None:
    causes = [
        metadata.causes(with_metadata(made(kind), finalizers=["bare"]), kind) for kind in (LEASE, ACCOUNT)
    ]
    assert [len(each) for each in causes] == [0, 1]


API_SERVICE = with_metadata(
    made(
        kind_of("apiregistration.k8s.io", "apiservices"),
        spec={"group": "a.invalid", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1},
    ),
    name="v1.a.invalid",
)


@pytest.mark.parametrize(
    ("new", "old", "expected"),
    [
        (with_metadata(API_SERVICE, generateName="a"), None, "generateName Invalid"),
        (with_metadata(pod(), generateName="a-"), pod(), ""),
        (with_metadata(pod(), generateName="Upper-"), pod(), "generateName Invalid"),
    ],
)
def test_a_prefix_beside_a_name_is_checked(new: Object, old: Object | None, expected: str) -> None:
    assert refused(new, old, below="metadata") == expected


@pytest.mark.parametrize(
    ("memory", "argument", "code"), [("1024", "1Ki", 200), ("1025", "1Ki", 422), ("1Ki", "1024", 422)]
)
def test_an_immutable_quantity_may_change_its_unit(memory: str, argument: str, code: int) -> None:
    def sized(memory: str, argument: str) -> Object:
        only = container(args=[argument], resources={"requests": {"memory": memory}})
        return pod(only, automountServiceAccountToken=False)

    async def test(api: Harness) -> None:
        await api.ok("POST", "/api/v1/namespaces/default/serviceaccounts", DEFAULT_ACCOUNT)
        await api.ok("POST", PODS, sized("1Ki", "1Ki"))
        patch = {"spec": sized(memory, argument)["spec"]}
        headers = {"content-type": "application/merge-patch+json"}
        assert (await api.call("PATCH", f"{PODS}/x", patch, headers=headers)).status_code == code

    run(test)


@pytest.mark.parametrize(
    ("memory", "argument", "generation"), [("1024", "1Ki", 1), ("1025", "1Ki", 2), ("1Ki", "1024", 2)]
)
def test_another_unit_is_no_new_generation(memory: str, argument: str, generation: int) -> None:
    def sized(memory: str, argument: str) -> Object:
        only = container(args=[argument], resources={"requests": {"memory": memory}})
        template = {"metadata": {"labels": {"app": "x"}}, "spec": {"containers": [only]}}
        spec = {"selector": {"matchLabels": {"app": "x"}}, "template": template}
        return made(kind_of("apps", "daemonsets"), spec=spec)

    async def test(api: Harness) -> None:
        path = "/apis/apps/v1/namespaces/default/daemonsets"
        await api.ok("POST", path, sized("1Ki", "1Ki"))
        stored = (await api.ok("PUT", f"{path}/x", sized(memory, argument)))["metadata"]
        assert stored["generation"] == generation
        assert stored["annotations"]["deprecated.daemonset.template.generation"] == str(generation)

    run(test)
