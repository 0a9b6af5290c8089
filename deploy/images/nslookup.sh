#!/bin/sh
# Since version 1.29, busybox's nslookup only adds search domains to names without a dot. Tutorials use
# busybox:1.28 to look up `kubernetes.default`, so this script searches like a resolver (resolv.conf(5)).
set -f
domains= ndots=1
while read -r keyword values; do
  case "$keyword $values" in
    "search "*) domains=$values ;;
    "options "*ndots:*) ndots=${values##*ndots:} ndots=${ndots%%[!0-9]*} ;;
  esac
done </etc/resolv.conf

options=
while [ "${1#-}" != "$1" ]; do
  options="$options $1"
  shift
done
[ $# -gt 0 ] || exec busybox nslookup $options
name=$1
shift

dots=$(printf %s "$name" | busybox tr -cd .)
[ ${#dots} -lt "$ndots" ] || domains=
case $name in
  *. | *:*) domains= ;; # an absolute name, or an IPv6 address
  *[!0-9.]*) ;;
  *) domains= ;; # an IPv4 address
esac
for domain in $domains; do
  [ "${name%."$domain"}" = "$name" ] || domains= # it is complete already
done

for domain in $domains; do
  output=$(busybox nslookup $options "$name.$domain" "$@")
  code=$?
  case $output in
    *": NXDOMAIN"* | *": SERVFAIL"* | *": REFUSED"*) continue ;;
  esac
  printf '%s\n\n' "$output"
  exit $code
done
exec busybox nslookup $options "$name" "$@"
