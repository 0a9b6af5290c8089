.token: &token {type: kubernetes.io/service-account-token, annotations.kubernetes.io/service-account.name: robot}
.filled: &filled
- create ServiceAccount/robot: {secrets: [{name: t}, {name: other}]}
- create Secret/t: *token
- expect Secret/t: {data: {token: "ZXl*", ca.crt: "LS0t*", namespace: "*"}, annotations.kubernetes.io/service-account.uid: $(ServiceAccount/robot uid)}

the-token-goes-with-its-account:
- *filled
- delete ServiceAccount/robot
- expect Secret/t: null

a-deleted-token-is-removed-from-the-account:
- *filled
- delete Secret/t
- expect ServiceAccount/robot: {secrets: [{name: other}]}

a-token-without-an-account-is-deleted:
- expect Secret: 0
- create Secret/t: *token
- expect Secret/t: null

a-token-of-an-earlier-account-is-deleted:
- create ServiceAccount/robot
- create Secret/t: {<<: *token, annotations.kubernetes.io/service-account.uid: earlier}
- expect Secret/t: null

a-given-token-stays-and-the-rest-is-repaired:
- create ServiceAccount/robot
- create Secret/t: {<<: *token, data: {token: bWluZQ==, ca.crt: bWluZQ==, more: bWluZQ==}}
- expect Secret/t: {data: {token: bWluZQ==, ca.crt: "LS0t*", more: bWluZQ==}}

an-opaque-secret-is-left-alone:
- create Secret/t: {<<: *token, type: Opaque}
- keep Secret/t: {data: null}
