#!/bin/sh
# A rootless cluster may have only one UID. nginx then cannot switch users, so map all names to root.
if [ "$(awk '{users += $3} END {print users}' /proc/self/uid_map)" = 1 ]; then
  sed -i -E 's/^([^:]*:x):[0-9]+:[0-9]+:/\1:0:0:/' /etc/passwd
  sed -i -E 's/^([^:]*:x):[0-9]+:/\1:0:/' /etc/group
fi
exec /usr/lib/nginx/nginx "$@"
