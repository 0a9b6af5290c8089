# Wrong: leaves the namespace out of the subject, so the rule refuses every client.
# refused: the vault does not greet the bank's teller
configure 'if ($ssl_client_s_dn != "CN=teller") { return 403; }'
kubectl -n bank delete pod vault
start bank vault
wait_for 403 call bank vault --cert /identity/own.pem
