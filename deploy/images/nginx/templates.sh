#!/bin/sh
# Turns each template into a configuration file, replacing $NAME and ${NAME} with the container's environment
# variables. Other names are left unchanged, because nginx has variables of its own.
set -e
source=${NGINX_ENVSUBST_TEMPLATE_DIR:-/etc/nginx/templates}
suffix=${NGINX_ENVSUBST_TEMPLATE_SUFFIX:-.template}
target=${NGINX_ENVSUBST_OUTPUT_DIR:-/etc/nginx/conf.d}

fill_in() {
  awk '{
    done = ""
    rest = $0
    while (match(rest, /[$]([{][A-Za-z_][A-Za-z0-9_]*[}]|[A-Za-z_][A-Za-z0-9_]*)/)) {
      text = name = substr(rest, RSTART, RLENGTH)
      done = done substr(rest, 1, RSTART - 1)
      rest = substr(rest, RSTART + RLENGTH)
      gsub(/[${}]/, "", name)
      done = done ((name in ENVIRON) && name ~ filter ? ENVIRON[name] : text)
    }
    print done rest
  }' filter="${NGINX_ENVSUBST_FILTER:-.}" -
}

[ -d "$source" ] || exit 0
if [ ! -w "$target" ]; then
  echo "Skipping the templates in $source: $target is not writable" >&2
  exit 0
fi
find -L "$source" -type f -name "*$suffix" | while read -r template; do
  file=$target/${template#"$source"/}
  mkdir -p "${file%/*}"
  fill_in < "$template" > "${file%"$suffix"}"
done
