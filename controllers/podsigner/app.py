"""The signer's process: flags and wiring."""

from collections.abc import Sequence

from componentbase import daemon, version
from componentbase.flags import Flags, Values
from controllers.certificates.trustbundles import TrustBundlePublisher
from controllers.options import Options
from controllers.podsigner.controller import PodSigner, ensure_authority
from controllers.podsigner.issuing import SIGNER_NAME
from kubeclient.manager.loops import run_controllers
from kubeclient.resources import path_segment
from kubeclient.rest import RestClient
from pki.ca import certificate_pem

AGENT = "pod-signer"


def declare_flags() -> Flags:
    flags = Flags(AGENT, f"Issues pod certificates as {SIGNER_NAME}.", version=version.GIT_VERSION)
    flags.string("kubeconfig", "", "How to reach the API; without it the pod's service account is used.")
    flags.string("namespace", AGENT, "Where the Secret with the CA is.", check=path_segment)
    return flags


def main(argv: Sequence[str]) -> int:
    """Run until SIGTERM."""
    return daemon.main(AGENT, declare_flags(), run, argv)


async def run(values: Values) -> None:
    """Publish the CA and decide requests.

    Several instances need no leader election: they share the CA, and a request accepts only one decision.
    """
    async with RestClient.connect(values.kubeconfig, user_agent=AGENT) as client:
        authority = await ensure_authority(client, values.namespace)
        ca_pem = certificate_pem(authority.certificate).decode()
        await run_controllers(
            client,
            Options(),
            [
                lambda ctx: TrustBundlePublisher(ctx, SIGNER_NAME, ca_pem),
                lambda ctx: PodSigner(ctx, authority),
            ],
        )
