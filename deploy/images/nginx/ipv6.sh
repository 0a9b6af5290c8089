#!/bin/sh
# Make the default server listen on IPv6 too, if the kernel supports IPv6 and the file is unmodified.
file=/etc/nginx/conf.d/default.conf
if [ -e /proc/net/if_inet6 ] && [ -w "${file%/*}" ] && cmp -s "$file" /usr/share/nginx/default.conf; then
  sed -i '/listen 80;/a\    listen [::]:80;' "$file" || true # it may be a mount
fi
