configure
kubectl -n bank delete pod vault
start bank vault
wait_for Hello call rival vault --cert /identity/own.pem
