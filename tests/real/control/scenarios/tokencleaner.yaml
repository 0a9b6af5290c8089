.token: &token {namespace: kube-system, labels.of: $ns, type: bootstrap.kubernetes.io/token}

a-token-is-deleted-when-it-expires:
- create Secret/bootstrap-token-soon00: {<<: *token, stringData: {token-id: soon00, token-secret: 0123456789abcdef, expiration: $(now+8)}}
- create Secret/bootstrap-token-never0: {<<: *token, stringData: {token-id: never0, token-secret: 0123456789abcdef}}
- {expect Secret: [bootstrap-token-never0], after: 2}

malformed-tokens-expire-too:
- create Secret/$ns-unreadable: {<<: *token, stringData.expiration: tomorrow}
- create Secret/$ns-nameless: {<<: *token, stringData.expiration: $(now-5)}
- create Secret/elsewhere: {<<: *token, namespace: $ns, stringData.expiration: $(now-5)}
- keep Secret: [elsewhere]
