#!/bin/sh
# Debian's busybox lacks addgroup. This script supports the public image's options: addgroup [-g GID] [-S] [USER] GROUP
fail() { echo "addgroup: $1" >&2; exit 1; }
has() { busybox cut -d : -f "$2" "/etc/$1" | busybox grep -qxF -e "$3"; } # FILE FIELD VALUE

words=$(busybox getopt -n addgroup -o g:S -l gid:,system -- "$@") || exit 1
eval "set -- $words"
gid= first=1000
while [ "$1" != -- ]; do
  case $1 in
    -g | --gid) gid=$2; shift ;;
    *) first=100 ;;
  esac
  shift
done
shift
[ "$(busybox id -u)" = 0 ] || fail "permission denied (are you root?)"
[ $# -eq 1 ] || [ $# -eq 2 ] || fail "usage: addgroup [-g GID] [-S] [USER] GROUP"

if [ $# -eq 2 ]; then
  has passwd 1 "$1" || fail "unknown user $1"
  has group 1 "$2" || fail "unknown group $2"
  groups=$(busybox awk -F : -v OFS=: -v user="$1" -v group="$2" '
    $1 == group && !index("," $4 ",", "," user ",") { $4 = $4 == "" ? user : $4 "," user } { print }' /etc/group) &&
    printf '%s\n' "$groups" >/etc/group
  exit
fi
case $1 in "" | -* | *[!A-Za-z0-9_.@-]*) fail "illegal character in name '$1'" ;; esac
case $gid in *[!0-9]*) fail "invalid number '$gid'" ;; esac
! has group 1 "$1" || fail "group '$1' in use"
if [ "$gid" ]; then
  ! has group 3 "$gid" || fail "gid '$gid' in use"
else
  gid=$first
  while has group 3 $gid; do gid=$((gid + 1)); done
fi
echo "$1:x:$gid:" >>/etc/group || exit 1
