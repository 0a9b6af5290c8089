"""Users and logins for tests of access to an Ingress."""

from __future__ import annotations

import base64

from apimachinery.objects import Object
from controllers.ingress import matching
from controllers.ingress.model import DirectResponse
from tests.ingress import make
from tests.ingress.make import ingress, opaque

# Hashes of `sesame`, made by OpenSSL and crypt(3).
HASHES = {
    "apr1": "$apr1$fLuhUAr2$JhI4vjz6./nTHV23RHL111",
    "bcrypt": "$2y$05$abcdefghijklmnopqrstuuKcS.CYWVYVaLiiCKrrc0A5s3mGesJ9O",
    "sha1": "{SHA}CEo1Ae3vaEXy8eQZjsOiuBz1xrw=",
    "des": "abnqrLigH.z/s",
    "md5": "$1$OMBRlepA$Wv2r459bw9of2RWue88Ef/",
    "sha256": "$5$6GzSH17wL.ZVqCda$VCvVKi7UBQJhmVDPFuqLA5afbvDe9iKATagi55ceZs6",
    "sha512": "$6$s$UU/gbFH5uvoxLeeOM3HAEFlgRLdHxKJ0cnASUc9mVtCbKnYrHOvX7ffhXBAngDFCCos.MBDD2O1fIJYiZZm.G0",
}
USERS = opaque("users", auth="".join(f"{name}:{each}\n" for name, each in HASHES.items()).encode())
NOBODY = {"whitelist_source_range": "192.0.2.0/24"}
OPEN = ingress("open", ("x", "Prefix", "/", "a"))


def admin(path: str = "/admin", kind: str = "Prefix", host: str = "x", to: str = "a") -> Object:
    return ingress("admin", (host, kind, path, to), born=1)


def login(user: str, password: str = "sesame") -> dict[str, str]:
    return {"Authorization": f"Basic {base64.b64encode(f'{user}:{password}'.encode()).decode()}"}


def decision(objects: list[Object], url: str) -> str | int:
    """The status that the rules give, or `restricted`, or `open`."""
    rule = matching.find(make.planned(objects).frontends[0], matching.Request.to(url))
    if rule is None:
        return 404
    to, filters = rule.choices[-1].backend
    return to.status if isinstance(to, DirectResponse) else "restricted" if filters.access else "open"
