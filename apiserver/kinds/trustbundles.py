"""ClusterTrustBundles: sets of CA certificates that any pod can mount.

The name of a signer's bundle begins with the signer's name. Admission checks who may write such a bundle.
"""

from collections.abc import Iterator

from cryptography import x509

from apimachinery import field, meta
from apimachinery.errors import Cause
from apimachinery.kinds import checks, common
from apimachinery.kinds.common import NONE, column, spec_of
from apimachinery.objects import Object
from apimachinery.scheme import Kind, Strategy
from pki import pem
from pki.certs import parse_certificate

MAX_BYTES = 1024 * 1024


def _validate(bundle: Object) -> Iterator[Cause]:
    yield from _revalidate(bundle, {})


def _revalidate(bundle: Object, old: Object) -> Iterator[Cause]:
    """Validate a bundle. Certificates that are already stored are not parsed again."""
    signer, text = spec_of(bundle).get("signerName") or "", spec_of(bundle).get("trustBundle") or ""
    for member in ("generateName", "name"):
        if name := bundle["metadata"].get(member):
            for problem in _name_problems(name, signer, is_prefix=member == "generateName"):
                yield field.invalid(f"metadata.{member}", name, problem)
    if signer:
        yield from checks.signer_name("spec.signerName", signer)
    if text == spec_of(old).get("trustBundle"):
        return
    if len(text.encode()) > MAX_BYTES:
        yield field.too_long("spec.trustBundle", MAX_BYTES)
        return
    for problem in _anchor_problems(text):
        yield field.invalid("spec.trustBundle", "<value omitted>", problem)


def _name_problems(name: str, signer: str, *, is_prefix: bool) -> list[str]:
    prefix = signer and f"{signer.replace('/', ':')}:"
    if not signer and ":" in name:
        return ['ClusterTrustBundle without signer name must not have ":" in its name']
    if not name.startswith(prefix):
        return [f"ClusterTrustBundle for signerName {signer} must be named with prefix {prefix}"]
    rest = name.removeprefix(prefix)
    return meta.dns1123_subdomain(meta.mask_trailing_dash(rest) if is_prefix else rest)


def _anchor_problems(text: str) -> list[str]:
    """A bundle needs at least one block, and each must be a different CA certificate."""
    blocks = list(pem.blocks(text))
    if not blocks:
        return ["at least one trust anchor must be provided"]
    if problems := [f"entry {at} {why}" for at, block in enumerate(blocks) if (why := _block_problem(block))]:
        return problems
    positions: dict[bytes, list[str]] = {}
    for at, block in enumerate(blocks):
        positions.setdefault(block.der, []).append(str(at))
    repeated = (" ".join(each) for each in positions.values() if len(each) > 1)
    return [f"duplicate trust anchor (indices [{each}])" for each in repeated]


def _block_problem(block: pem.Block) -> str:
    if block.label != pem.CERTIFICATE:
        return f"has bad block type: {block.label}"
    if block.has_headers:
        return "has PEM block headers"
    certificate = parse_certificate(block.der)
    if certificate is None:
        return "does not parse as X.509"
    extensions = (extension.value for extension in certificate.extensions)
    is_ca = any(isinstance(each, x509.BasicConstraints) and each.ca for each in extensions)
    return "" if is_ca else "does not have the CA bit set"


def _validate_update(new: Object, old: Object) -> Iterator[Cause]:
    signers = (spec_of(each).get("signerName") or "" for each in (new, old))
    yield from common.immutable("spec.signerName", *signers)


KINDS = (
    Kind(
        group="certificates.k8s.io",
        version="v1",
        kind="ClusterTrustBundle",
        resource="clustertrustbundles",
        namespaced=False,
        columns=(common.NAME, column("SignerName", common.text("spec", "signerName", absent=NONE))),
        strategy=Strategy(
            validate=_validate,
            revalidate=_revalidate,
            validate_update=_validate_update,
            fields=common.status_fields("spec.signerName"),
            has_generation=False,
            allow_unconditional_update=False,
        ),
        name_rule="path-segment",
    ),
)
