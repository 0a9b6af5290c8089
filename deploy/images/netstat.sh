#!/bin/sh
# The netstat in Debian's busybox lacks -p. This script adds that option, which shows each socket's process.
programs=
for word; do
  shift
  case $word in
    --*) ;;
    -*p*) programs=1 word=$(printf %s "$word" | busybox tr -d p) ;;
  esac
  [ "$word" = - ] || set -- "$@" "$word"
done
[ "$programs" ] || exec busybox netstat "$@"

table=$(busybox netstat "$@") || exit
printf '%s\n' "$table" | busybox awk '
  function port(address) { sub(/.*:/, "", address); return address }
  function hex(number) { return sprintf("%04X", number) }
  function owner(inode) { return inode in owners ? owners[inode] : "-" }
  BEGIN {
    while (("busybox ls -l /proc/[0-9]*/fd /dev/null 2>/dev/null" | getline) > 0) {
      if (/^\/proc/) { split($0, path, "/"); pid = path[3] }
      if ($NF !~ /^socket:/) continue
      inode = substr($NF, 9, length($NF) - 9)
      file = "/proc/" pid "/comm"
      if (!(inode in owners) && (getline name < file) > 0) owners[inode] = pid "/" name
      close(file)
    }
    # netstat prints no inode for these protocols, so a socket is identified by its two ports.
    count = split("tcp tcp6 udp udp6 raw raw6", tables)
    for (i = 1; i <= count; i++)
      while ((getline < ("/proc/net/" tables[i])) > 0)
        if ($10 in owners) inodes[substr(tables[i], 1, 3), port($2), port($3)] = $10
  }
  /^Proto Recv-Q/ { print $0 "PID/Program name"; next }
  /^Proto RefCnt/ { sub(/Path/, "PID/Program name    Path") }
  /^(tcp|udp|raw) / { $0 = $0 owner(inodes[$1, hex(port($4)), hex(port($5))]) }
  /^unix / {
    split(substr($0, 51), rest)
    end = 50 + index(substr($0, 51), rest[1]) + length(rest[1])
    $0 = substr($0, 1, end) sprintf("%-20s", owner(rest[1])) substr($0, end + 1)
  }
  { print }'
