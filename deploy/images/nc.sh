#!/bin/sh
# The nc in Debian's busybox has fewer options than the public image's. This script adds -z, which only tests
# whether a port is open, and accepts -k, -n and -v. -v only has an effect together with -z.
scan= verbose=0 listen= keep= options= operands=
set -f
while [ $# -gt 0 ]; do
  word=$1
  shift
  case $word in
    --help) exec busybox nc --help ;;
    --) continue ;;
    -?*) letters=${word#-} ;;
    *) operands="$operands $word"; continue ;;
  esac
  while [ "$letters" ]; do
    letter=${letters%"${letters#?}"} letters=${letters#?}
    case $letter in
      z) scan=1 ;;
      v) verbose=$((verbose + 1)) ;;
      n) ;;
      l) listen="$listen -l" ;;
      k) keep=-l ;; # the small nc keeps listening with -ll
      [fipw])
        if [ -z "$letters" ]; then
          [ $# -gt 0 ] || { echo "nc: option requires an argument -- '$letter'" >&2; exit 1; }
          letters=$1
          shift
        fi
        options="$options -$letter $letters" letters=
        ;;
      e) set -- -e ${letters:+"$letters"} "$@"; break 2 ;; # the rest is a program with its arguments
      *) echo "nc: Hardway's substitute for busybox has no option -$letter. Use the image hardway.internal/toolbox" >&2; exit 1 ;;
    esac
  done
done
[ "$scan" ] && [ -z "$listen" ] || exec busybox nc $listen ${listen:+$keep} $options $operands "$@"

set -- $operands
[ $# -eq 2 ] || { echo "Usage: nc -z [-v] [-w SEC] HOST PORT" >&2; exit 1; }
if error=$(busybox nc $options "$1" "$2" -e true 2>&1 </dev/null); then
  [ $verbose -eq 0 ] || echo "$1 ($1:$2) open" >&2
  exit 0
fi
# As in the public image, a failed connection is reported with -v, and a refused one only with -vv.
case $error in
  *"Connection refused") [ $verbose -lt 2 ] || echo "nc: $1 ($1:$2): Connection refused" >&2 ;;
  *"timed out") [ $verbose -eq 0 ] || echo "nc: $1 ($1:$2): Connection timed out" >&2 ;;
  *"can't connect"*) [ $verbose -eq 0 ] || echo "nc: $1 ($1:$2): ${error##*: }" >&2 ;;
  *) echo "$error" >&2 ;;
esac
exit 1
