#!/bin/sh
# Debian's busybox lacks adduser. This script supports the public image's options, except -k:
# adduser [-h DIR] [-g GECOS] [-s SHELL] [-G GROUP] [-u UID] [-S] [-D] [-H] USER [GROUP]
fail() { echo "adduser: $1" >&2; exit 1; }
has() { busybox cut -d : -f "$2" "/etc/$1" | busybox grep -qxF -e "$3"; } # FILE FIELD VALUE

long=home:,gecos:,shell:,ingroup:,uid:,system,disabled-password,no-create-home
words=$(busybox getopt -n adduser -o h:g:s:G:u:SDH -l $long -- "$@") || exit 1
eval "set -- $words"
home= gecos="Linux User,,," shell= group= uid= system= no_password= no_home=
while [ "$1" != -- ]; do
  case $1 in
    -h | --home) home=$2; shift ;;
    -g | --gecos) gecos=$2; shift ;;
    -s | --shell) shell=$2; shift ;;
    -G | --ingroup) group=$2; shift ;;
    -u | --uid) uid=$2; shift ;;
    -S | --system) system=1 no_password=1 ;;
    -D | --disabled-password) no_password=1 ;;
    -H | --no-create-home) no_home=1 ;;
  esac
  shift
done
shift
[ "$(busybox id -u)" = 0 ] || fail "permission denied (are you root?)"
[ $# -ne 2 ] || exec addgroup -- "$@"
[ $# -eq 1 ] || fail "usage: adduser [OPTIONS] USER [GROUP]"
case $1 in "" | -* | *[!A-Za-z0-9_.@-]*) fail "illegal character in name '$1'" ;; esac
case $uid in *[!0-9]*) fail "invalid number '$uid'" ;; esac
! has passwd 1 "$1" || fail "user '$1' in use"

first=1000
[ -z "$system" ] || first=100 group=${group:-nobody} shell=${shell:-/bin/false}
if [ "$uid" ]; then
  ! has passwd 3 "$uid" || fail "uid '$uid' in use"
else
  uid=$first
  while has passwd 3 $uid || { [ -z "$group" ] && has group 3 $uid; }; do uid=$((uid + 1)); done
fi
if [ "$group" ]; then
  has group 1 "$group" || fail "unknown group $group"
else
  group=$1
  addgroup -g "$uid" "$group" || exit 1
fi
gid=$(busybox awk -F : -v group="$group" '$1 == group { print $3 }' /etc/group)
home=${home:-/home/$1}
# The image has no /etc/shadow, so `!` locks the password here.
printf '%s\n' "$1:!:$uid:$gid:$gecos:$home:${shell:-/bin/sh}" >>/etc/passwd || exit 1
[ "$no_home" ] || [ -e "$home" ] || { busybox mkdir -p "$home" && busybox chown "$uid:$gid" "$home"; } || exit 1
[ "$no_password" ] || exec busybox passwd "$1"
