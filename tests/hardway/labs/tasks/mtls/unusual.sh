# Right: uses a regular expression, and reloads nginx once the kubelet has updated its configuration.
configure 'if ($ssl_client_s_dn !~ "^CN=bank/teller$") { return 403; }'
wait_for 403 kubectl -n bank exec vault -- cat /etc/nginx/conf.d/vault.conf
kubectl -n bank exec vault -- nginx -s reload
