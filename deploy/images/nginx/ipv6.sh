#!/bin/sh
# The default server listens on IPv6 too, if the kernel has that, and if nobody has changed its file.
file=/etc/nginx/conf.d/default.conf
if [ -e /proc/net/if_inet6 ] && [ -w "${file%/*}" ] && cmp -s "$file" /usr/share/nginx/default.conf; then
  sed -i '/listen 80;/a\    listen [::]:80;' "$file" || true # it may be a mount
fi
