#!/bin/sh
# As in the public image, the scripts in /docker-entrypoint.d run before nginx, in numerical order.
set -e
if [ "${1:-}" = nginx ]; then
  scripts=$(find -L /docker-entrypoint.d -type f | sort -V)
  while read -r script <&3; do
    [ -x "$script" ] || continue
    case $script in
      *.envsh) . "$script" ;;
      *.sh) "$script" 3<&- ;;
    esac
  done 3<<END
$scripts
END
fi
exec "$@"
