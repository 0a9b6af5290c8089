"""Validation of containers, init containers and ephemeral containers."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from apimachinery import field
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.kinds.pod.context import Context, Spec
from apimachinery.kinds.pod.environment import validate_env, validate_env_from
from apimachinery.kinds.pod.handlers import PROBES, validate_lifecycle, validate_probes
from apimachinery.kinds.pod.mounts import validate_devices, validate_mounts
from apimachinery.kinds.pod.resources import validate_requirements, validate_resize_policy
from apimachinery.kinds.pod.security import validate_container_context
from apimachinery.podresources import is_sidecar

PULL_POLICIES = ("Always", "IfNotPresent", "Never")
MESSAGE_POLICIES = ("File", "FallbackToLogsOnError")
RESTART_POLICIES = ("Always", "Never", "OnFailure")
_RULES, _EXIT_CODES = 20, 255
_ACTIONS = ("Restart", "RestartAllContainers")
# Ephemeral containers are for debugging and have no guarantees, so they support only these fields.
_EPHEMERAL_FIELDS = frozenset(
    (
        *(
            "name",
            "image",
            "command",
            "args",
            "workingDir",
            "envFrom",
            "env",
            "volumeMounts",
            "volumeDevices",
        ),
        *("terminationMessagePath", "terminationMessagePolicy", "imagePullPolicy", "securityContext"),
        *("stdin", "stdinOnce", "tty", "targetContainerName"),
    )
)


# -- all containers -----------------------------------------------------------------------------------------


def _common(container: Spec, path: str, context: Context) -> Iterator[Cause]:
    yield from common.required(f"{path}.name", container.get("name"), common.label)
    if not container.get("image"):
        yield field.required(f"{path}.image")
    policy = container.get("terminationMessagePolicy")
    yield from common.one_of(f"{path}.terminationMessagePolicy", policy, MESSAGE_POLICIES)
    yield from _ports(container.get("ports") or (), f"{path}.ports")
    yield from validate_env(container.get("env") or (), f"{path}.env")
    yield from validate_env_from(container.get("envFrom") or (), f"{path}.envFrom")
    yield from validate_mounts(container, path, context.volumes)
    yield from validate_devices(container, path, context.volumes)
    yield from common.one_of(f"{path}.imagePullPolicy", container.get("imagePullPolicy"), PULL_POLICIES)
    yield from validate_requirements(container.get("resources") or {}, f"{path}.resources", context.claims)
    yield from validate_resize_policy(container.get("resizePolicy") or (), f"{path}.resizePolicy", context)
    security = container.get("securityContext")
    yield from validate_container_context(security, f"{path}.securityContext", host_users=context.host_users)


def validate_image_spaces(containers: Sequence[Spec], path: str) -> Iterator[Cause]:
    """Images in a pod cannot have spaces around them.
    In a template they can, since a tool may replace them.
    """
    for at, container in enumerate(containers):
        image = container.get("image", "")
        if image != image.strip():
            detail = "must not have leading or trailing whitespace"
            yield field.invalid(f"{path}[{at}].image", image, detail)


def _ports(ports: Sequence[Spec], path: str) -> Iterator[Cause]:
    names: set[str] = set()
    for at, port in enumerate(ports):
        here = f"{path}[{at}]"
        if name := port.get("name"):
            problems = checks.port_name(name)
            yield from (field.invalid(f"{here}.name", name, problem) for problem in problems)
            if not problems and name in names:
                yield field.duplicate(f"{here}.name", name)
            names.add(name)
        yield from common.required(f"{here}.containerPort", port.get("containerPort"), common.port_number)
        if port.get("hostPort"):
            yield from common.port_number(f"{here}.hostPort", port["hostPort"])
        yield from common.one_of(f"{here}.protocol", port.get("protocol"), checks.PROTOCOLS)


def _host_ports(containers: Iterable[tuple[Spec, str]]) -> Iterator[Cause]:
    """Containers that run at the same time cannot use the same host port."""
    used: set[str] = set()
    for container, path in containers:
        for at, port in enumerate(container.get("ports") or ()):
            if not port.get("hostPort"):
                continue
            binding = f"{port.get('protocol', '')}/{port.get('hostIP', '')}/{port['hostPort']}"
            if binding in used:
                yield field.duplicate(f"{path}.ports[{at}].hostPort", binding)
            used.add(binding)


def _validate_probes_and_hooks(container: Spec, path: str, context: Context) -> Iterator[Cause]:
    """Validate the probes and lifecycle hooks of containers that keep running."""
    if (lifecycle := container.get("lifecycle")) is not None:
        yield from validate_lifecycle(lifecycle, f"{path}.lifecycle", context)
    yield from validate_probes(container, path)


def _restarts(container: Spec, path: str) -> Iterator[Cause]:
    """Validate the restart policy of a container, and the rules for exceptions."""
    policy, rules = container.get("restartPolicy"), container.get("restartPolicyRules") or ()
    if policy is None and rules:
        detail = "must specify restartPolicy when restart rules are used"
        yield field.required(f"{path}.restartPolicy", detail)
    yield from checks.supported(f"{path}.restartPolicy", policy, RESTART_POLICIES)
    if len(rules) > _RULES:
        yield field.too_many(f"{path}.restartPolicyRules", len(rules), _RULES)
    for at, rule in enumerate(rules):
        here, codes = f"{path}.restartPolicyRules[{at}]", rule.get("exitCodes")
        if rule.get("action") not in _ACTIONS:
            yield field.not_supported(f"{here}.action", rule.get("action", ""), _ACTIONS)
        elif rule["action"] != "Restart":
            refusal = field.not_supported(f"{here}.action", rule["action"], ("Restart",))
            yield field.unless_gate("RestartAllContainersOnContainerExits", refusal)
        if codes is None:
            yield field.required(f"{here}.exitCodes", "must be specified")
            continue
        if codes.get("operator") not in ("In", "NotIn"):
            yield field.not_supported(
                f"{here}.exitCodes.operator", codes.get("operator", ""), ("In", "NotIn")
            )
        if len(codes.get("values") or ()) > _EXIT_CODES:
            yield field.too_many(f"{here}.exitCodes.values", len(codes["values"]), _EXIT_CODES)


# -- the three kinds ----------------------------------------------------------------------------------------


def validate_containers(spec: Spec, path: str, context: Context) -> Iterator[Cause]:
    containers = spec.get("containers") or ()
    if not containers:
        yield field.required(path)
    seen: set[str] = set()
    for at, container in enumerate(containers):
        here, name = f"{path}[{at}]", container.get("name", "")
        yield from _common(container, here, context)
        if name in seen:
            yield field.duplicate(f"{here}.name", name)
        seen.add(name)
        yield from _validate_probes_and_hooks(container, here, context)
        yield from _restarts(container, here)
    yield from _host_ports((container, f"{path}[{at}]") for at, container in enumerate(containers))


def validate_init_containers(spec: Spec, path: str, context: Context) -> Iterator[Cause]:
    seen = {container.get("name", "") for container in spec.get("containers") or ()}
    for at, container in enumerate(spec.get("initContainers") or ()):
        here, name = f"{path}[{at}]", container.get("name", "")
        yield from _common(container, here, context)
        yield from _restarts(container, here)
        if name in seen:
            yield field.duplicate(f"{here}.name", name)
        if name:
            seen.add(name)
        yield from _host_ports([(container, f"{path}[0]")])
        if is_sidecar(container):
            yield from _validate_probes_and_hooks(container, here, context)
        else:
            yield from _forbid_probes_and_hooks(container, here)


def _forbid_probes_and_hooks(container: Spec, path: str) -> Iterator[Cause]:
    """An init container that is no sidecar cannot have probes, lifecycle hooks or restarts for a resize."""
    for name in ("lifecycle", *PROBES):
        if container.get(name) is not None:
            detail = "may not be set for init containers without restartPolicy=Always"
            yield field.forbidden(f"{path}.{name}", detail)
    for at, policy in enumerate(container.get("resizePolicy") or ()):
        if policy.get("restartPolicy") == "RestartContainer":
            detail = "must not be set to 'RestartContainer' for non-sidecar initContainers"
            here = f"{path}.resizePolicy[{at}].restartPolicy"
            yield field.invalid(here, "RestartContainer", detail)


def validate_ephemeral_containers(spec: Spec, path: str, context: Context) -> Iterator[Cause]:
    lasting = {
        item.get("name", "") for kind in ("containers", "initContainers") for item in spec.get(kind) or ()
    }
    seen, ephemeral = set(lasting), spec.get("ephemeralContainers") or ()
    for at, container in enumerate(ephemeral):
        here, name = f"{path}[{at}]", container.get("name", "")
        yield from _common(container, here, context)
        if name in seen:
            yield field.duplicate(f"{here}.name", name)
        seen.add(name)
        target = container.get("targetContainerName")
        if target and target not in lasting:
            yield field.not_found(f"{here}.targetContainerName", target)
        detail = "cannot be set for an Ephemeral Container"
        yield from checks.only(container, _EPHEMERAL_FIELDS, here, detail)
        for index, mount in enumerate(container.get("volumeMounts") or ()):
            for part in ("subPath", "subPathExpr"):
                if mount.get(part):
                    yield field.forbidden(f"{here}.volumeMounts[{index}].{part}", detail)
    yield from validate_image_spaces(ephemeral, path)
