# Wrong: compares only the name of the service account, which the rival has too.
# refused: the rival's teller does not get the status 403
configure 'if ($ssl_client_s_dn !~ "teller$") { return 403; }'
kubectl -n bank delete pod vault
start bank vault
wait_for Hello call rival vault --cert /identity/own.pem
