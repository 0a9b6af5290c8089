#!/bin/sh
# The wget in Debian's busybox has no timeout. This script adds -T SECONDS and --timeout=SECONDS, which abort
# the transfer when no data has arrived for that long.
limit= next=
for word; do
  shift
  if [ "$next" ]; then
    limit=$word next=
    continue
  fi
  case $word in
    --timeout) next=1 ;;
    --timeout=*) limit=${word#*=} ;;
    -T* | -[cqS]T* | -[cqS][cqS]T*) # alone, or after other short options
      [ "${word%%T*}" = - ] || set -- "$@" "${word%%T*}"
      limit=${word#*T}
      [ "$limit" ] || next=1
      ;;
    *) set -- "$@" "$word" ;;
  esac
done
[ "$limit" ] || exec busybox wget "$@"
case $limit in
  *[!0-9]*) echo "wget: invalid number '$limit'" >&2; exit 1 ;;
esac

busybox wget "$@" <&0 &
job=$!
trap 'kill $job 2>/dev/null' INT TERM
(
  idle=0 seen=
  while [ "$idle" -lt "$limit" ]; do
    sleep 1 2>/dev/null
    now=$(cat /proc/$job/io 2>/dev/null) || exit 0
    if [ "$now" = "$seen" ]; then idle=$((idle + 1)); else idle=0 seen=$now; fi
  done
  echo "wget: download timed out" >&2
  kill -PIPE $job # the shell reports other signals
) </dev/null >/dev/null &
watcher=$!
wait $job
code=$?
kill $watcher 2>/dev/null
[ $code -lt 128 ] || code=1
exit $code
