# What public images do in a container. Each row is an image on top of `building.BASE`, and its result.
#
#   like       the images that have this habit
#   image      the image's settings, by their names in the OCI image-spec
#   layers     its files by path, a map for each layer. A path with a slash at its end is a directory
#   scratch    true for an image that has busybox and nothing else
#   sh         a script in place of the image's command
#   container  fields of CRI's ContainerConfig; `security` and `pod` are fields of its context and sandbox
#   exec       a script that runs in the container once that has printed a line
#   stop       true to stop the container once it has printed a line
#   gives      all output, and "exit N" unless that is 0. Or `fails`: words of the error that prevents the start
#   users      true if the result depends on a second user ID
#   refused    the runtimes that cannot do it, and the words of their error

# -- the command

entrypoint-on-the-path:
  like: postgres, redis, node
  layers: [{/usr/local/bin/enter.sh: "#!/usr/bin/env sh\necho \"entered $*\"; exec \"$@\""}]
  image: {Entrypoint: [enter.sh], Cmd: [echo, two words]}
  gives: "entered echo two words\ntwo words"
args-replace-cmd:
  like: haproxy, traefik
  image: {Entrypoint: [echo, first], Cmd: [second]}
  container: {args: [--flag]}
  gives: first --flag
command-replaces-both:
  like: any image in a pod with `command`
  image: {Entrypoint: [echo, first], Cmd: [second]}
  container: {command: [echo, own]}
  gives: own
entrypoint-cleared:
  like: tomcat
  image: {Entrypoint: [], Cmd: [echo, runs]}
  gives: runs
entrypoint-cleared-with-an-empty-text:
  like: images built on one with an entrypoint
  image: {Entrypoint: [""], Cmd: [echo, runs]}
  gives: runs
settings-that-are-null:
  like: python
  image: {Entrypoint: null, Volumes: null, WorkingDir: "", User: "", Labels: null, Cmd: [pwd]}
  gives: /
no-command:
  like: a base image for others
  fails: [no command specified]
entrypoint-is-a-relative-link:
  like: memcached
  layers: [{/usr/local/bin/enter.sh: "#!/bin/sh\necho $0", /enter.sh: {link: usr/local/bin/enter.sh}}]
  image: {Entrypoint: [/enter.sh]}
  gives: /enter.sh
command-in-the-working-directory:
  like: most images of one's own
  layers: [{/app/run: "#!/bin/sh\npwd"}]
  image: {WorkingDir: /app, Cmd: [./run]}
  gives: /app
no-such-program:
  like: traefik, in a pod that asks for a shell
  container: {command: [bash]}
  fails: ['"bash": executable file not found in $PATH']
script-may-not-run:
  like: an entry script that was copied without its mode
  layers: [{/enter.sh: {text: "#!/bin/sh", mode: "644"}}]
  image: {Entrypoint: [/enter.sh]}
  fails: [/enter.sh, permission denied]
script-from-windows:
  like: an entry script with CR LF
  layers: [{/enter.sh: "#!/bin/sh\r\necho\r\n"}]
  image: {Entrypoint: [/enter.sh]}
  gives: "exec /enter.sh: no such file or directory\nexit 1"
program-of-another-processor:
  like: an image that was built on a Mac
  layers: [{/server: "\x7fELF of another kind"}]
  image: {Entrypoint: [/server]}
  gives: "exec /server: exec format error\nexit 1"
program-that-reads-its-input:
  like: python, node
  image: {Cmd: [sh]}
  gives: ""

# -- variables and the working directory

variables:
  like: tomcat, jenkins
  image: {Env: [PATH=/bin, A=1, "OPTIONS=-Da=b -Dc", EMPTY=, A=2, B=image, REFERS=$A], Cmd: [sh, -c, env | sort]}
  container: {envs: [{key: B, value: pod}]}
  gives: "A=2\nB=pod\nEMPTY=\nHOME=/root\nHOSTNAME=pod\nOPTIONS=-Da=b -Dc\nPATH=/bin\nPWD=/\nREFERS=$A\nSHLVL=1"
no-variables:
  like: images that ko and Nix build
  image: {Env: null}
  sh: echo $PATH
  gives: /usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
home-of-the-image:
  like: mongo, rabbitmq
  image: {Env: [PATH=/bin, HOME=/data/db]}
  sh: echo $HOME
  gives: /data/db
working-directory-is-missing:
  like: images that kaniko builds
  image: {WorkingDir: /srv/new/}
  sh: pwd; stat -c '%a %u' .
  gives: "/srv/new\n755 0"
umask-and-limits:
  like: redis, vault
  sh: umask; ulimit -c 0 && ulimit -c
  gives: "0022\n0"
name-of-the-host:
  like: rabbitmq
  sh: hostname; cat /etc/hostname
  gives: "pod\npod"

# -- users

user-by-name:
  like: memcached, haproxy
  image: {User: app}
  sh: id; echo $HOME
  gives: "uid=999(app) gid=998(app) groups=50(staff),998(app)\n/home/app"
  users: true
user-by-number:
  like: nginx-unprivileged
  image: {User: "999"}
  sh: id
  gives: uid=999(app) gid=998(app) groups=50(staff),998(app)
  users: true
user-and-group:
  like: coredns
  image: {User: "app:staff"}
  sh: id
  gives: uid=999(app) gid=998(app) groups=50(staff),998(app)  # the kubelet passes only the user on
  users: true
user-nobody:
  like: prometheus
  image: {User: nobody}
  sh: id -u; id -g; echo $HOME
  gives: "65534\n65534\n/nonexistent"
  users: true
user-without-an-account:
  like: vault, nginx-unprivileged
  layers: [{/cache/: {owner: "101:0", mode: "775"}}]
  image: {User: "1001"}
  sh: id -u; id -G; echo $HOME; touch /cache/file && ! touch /etc/file 2> /dev/null
  gives: "1001\n0\n/"
  users: true
user-without-any-account:
  like: coredns, traefik
  scratch: true
  image: {User: "65532:65532", Cmd: [/bin/busybox, id, -u]}
  gives: "65532"
  users: true
user-of-the-pod:
  like: postgres, with the settings of its charts
  image: {User: app}
  security: {run_as_user: 1234, run_as_group: 2345, supplemental_groups: [3456]}
  sh: id -u; id -G
  gives: "1234\n2345 3456"
  users: true
user-of-openshift:
  like: charts that were written for it
  layers: [{/data/: {owner: "1000650000:0"}}]
  image: {User: "1000650000"}
  sh: id -u; touch /data/file
  gives: "1000650000"
  users: true
  refused: {rootless: [user 1000650000, /etc/subuid]}
group-of-openshift:
  like: charts that were written for it
  security: {supplemental_groups: [1000650000]}
  sh: id -G
  gives: 0 1000650000
  users: true
  refused: {rootless: [group 1000650000, /etc/subgid]}
user-is-unknown:
  like: a scratch image that forgot /etc/passwd
  image: {User: ghost, Cmd: [id]}
  fails: [no users found]
accounts-with-odd-lines:
  like: images that append to /etc/passwd by hand
  layers:
  - /etc/passwd: {mode: "644", text: "# users\n\n+::::::\n  short:x:700:701\nroot:x:0:0::/root:/bin/sh"}
    /etc/group: {mode: "644", text: "# groups\n+:::\nshort:x:701\nmore:x:702:other,short\n"}
  image: {User: short}
  sh: awk '/^(Uid|Gid|Groups)/ {print $2, $3}' /proc/self/status
  gives: "700 700\n701 701\n701 702"
  users: true
accounts-behind-a-link:
  like: images that Nix builds
  layers: [{/store/passwd: {mode: "644", text: "app:x:700:701::/app:/bin/sh"}, /etc/passwd: {link: ../store/passwd}}]
  image: {User: app}
  sh: id -u; echo $HOME
  gives: "700\n/app"
  users: true
root-becomes-another-user:
  like: postgres, mysql, redis, mongo, rabbitmq
  image: {Volumes: {/data: {}}, WorkingDir: /data}
  sh: find . ! -user app -exec chown app {} + && exec su app -c 'touch own; stat -c %U . own'
  gives: "app\napp"
  users: true
root-starts-workers:
  like: nginx, httpd, php
  sh: su app -c 'id -u' && id -u
  gives: "999\n0"
  users: true
files-are-copied-with-their-owners:
  like: wordpress
  layers: [{/usr/src/site/index.php: {text: page, owner: "999:998"}, /var/www/: {mode: "1777"}}]
  image: {Volumes: {/var/www: {}}, WorkingDir: /var/www}
  sh: tar -c -C /usr/src/site . | tar -x && stat -c %U index.php
  gives: app
  users: true

# -- logs

logs-are-links:
  like: nginx, php
  layers: [{/var/log/access.log: {link: /dev/stdout}, /var/log/error.log: {link: /dev/stderr}}]
  image: {User: app}
  sh: echo access >> /var/log/access.log; true > /var/log/error.log; echo own > /proc/self/fd/1
  gives: "access\nown"
log-is-handed-over:
  like: mongo
  sh: chown app /proc/$$/fd/1 && exec su app -c 'echo written > /dev/stdout'
  gives: written
  users: true

# -- ports and capabilities

port-80-without-root:
  like: haproxy, traefik and httpd, in a restricted pod
  image: {User: app}
  security: {no_new_privs: true, capabilities: {drop_capabilities: [ALL]}}
  sh: httpd -p 80 && echo listens
  pod: {}
  gives: listens
ping-without-root:
  like: alpine, blackbox exporters
  sh: set -- $(cat /proc/sys/net/ipv4/ping_group_range); echo $(($1 <= $(id -g) && $(id -g) <= $2))
  image: {User: app}
  gives: "1"
port-limit-of-the-pod:
  like: a pod with this sysctl
  pod: {linux: {sysctls: {net.ipv4.ip_unprivileged_port_start: "443"}}}
  sh: cat /proc/sys/net/ipv4/ip_unprivileged_port_start
  gives: "443"
ports-of-the-node-stay-closed:
  like: a pod with hostNetwork
  pod: {hostname: "", linux: {security_context: {namespace_options: {network: NODE}}}}
  sh: cat /proc/sys/net/ipv4/ip_unprivileged_port_start
  gives: "1024"
capabilities-of-root:
  like: every image that starts as root
  sh: grep -E 'Cap(Inh|Eff|Amb)' /proc/self/status | cut -f2
  gives: "0000000000000000\n00000000a80425fb\n0000000000000000"
program-has-a-capability:
  like: caddy, coredns
  layers: [{/app/grep: {busybox: true, capability: NET_BIND_SERVICE}}]
  image: {User: app, Cmd: [/app/grep, CapEff, /proc/self/status]}
  gives: "CapEff:\t0000000000000400"
  users: true
program-has-a-dropped-capability:
  like: caddy in a restricted pod, vault
  layers: [{/app/true: {busybox: true, capability: NET_BIND_SERVICE}}]
  image: {User: app, Cmd: [/app/true]}
  security: {capabilities: {drop_capabilities: [ALL]}}
  gives: "exec /app/true: operation not permitted\nexit 1"
setuid-programs-may-work:
  like: images with sudo
  layers: [{/usr/bin/sudo: {text: "", mode: "4755"}}]
  sh: stat -c %a /usr/bin/sudo; awk '$2 == "/" {print ($4 ~ /nosuid|noexec/)}' /proc/mounts
  gives: "4755\n0"

# -- the files of the image

directory-is-removed:
  like: jenkins, and pods that replace nginx's pages
  layers: [{/app/cache/old: "1", /app/logs/: {}}]
  sh: rm -rf /app/cache && rmdir /app/logs && mkdir /app/cache && ls -R /app
  gives: "/app:\ncache\n\n/app/cache:"
directory-is-moved:
  like: mariadb
  layers: [{/app/conf/a: "1", /app/live/b: "2"}]
  sh: mv /app/live /app/old && mv /app/conf /app/live && ls /app/live /app/old
  gives: "/app/live:\na\n\n/app/old:\nb"
file-is-edited:
  like: nginx, httpd
  layers: [{/etc/site.conf: "listen 80", /run/old.pid: "1"}]
  sh: sed -i s/80/8080/ /etc/site.conf && rm /run/old.pid && cat /etc/site.conf
  gives: listen 8080
later-layers-delete:
  like: every image that cleans up after apt
  layers:
  - {/var/lists/a: "", /var/cache/b: "", /var/kept: ""}
  - {/var/.wh.lists: "", /var/cache/.wh..wh..opq: "", /var/cache/c: ""}
  sh: find /var | sort
  gives: "/var\n/var/cache\n/var/cache/c\n/var/kept"
layer-writes-through-a-link:
  like: images on Debian, whose /lib is a link
  layers: [{/usr/lib/a: "", /lib: {link: usr/lib}}, {/usr/lib/b: ""}]
  sh: ls /lib/
  gives: "a\nb"
hard-links:
  like: busybox, python
  layers: [{/app/one: same, /app/two: {hardlink: /app/one}}]
  sh: stat -c %h /app/two; cat /app/two
  gives: "2\nsame"
modes-and-times:
  like: postgres, python
  layers: [{/run/db/: {mode: "3777"}, /app/lib.py: {text: "", mode: "444"}, /etc/shadow: {text: secret, mode: "0"}}]
  sh: stat -c '%a %Y' /run/db /app/lib.py; stat -c %a / /tmp; cat /etc/shadow
  gives: "3777 0\n444 0\n755\n1777\nsecret"
layer-has-devices:
  like: images that debootstrap makes
  layers: [{/dev/null: {device: true}, /dev/shm/: {}}]
  sh: echo > /dev/null; head -c 4 /dev/urandom | wc -c; mkfifo /tmp/pipe
  gives: "4"
resolver-is-a-link:
  like: images with systemd
  layers: [{/etc/resolv.conf: {link: ../run/systemd/resolv.conf}}]
  sh: cat /etc/resolv.conf
  gives: nameserver 127.0.0.1
shared-memory:
  like: postgres
  image: {User: app}
  sh: touch /dev/shm/segment; df -k /dev/shm | awk 'END {print $2}'
  gives: "65536"
processors-are-counted:
  like: nginx, mongo, every JVM
  sh: test $(nproc) -ge 1 && grep -q . /proc/cpuinfo /proc/self/cgroup /proc/self/mountinfo && ls -d /sys/fs/cgroup
  gives: /sys/fs/cgroup

# -- volumes of the image

volume-begins-with-its-files:
  like: jenkins, redis
  layers: [{/data/: {owner: "999:998", mode: "750"}, /data/seed: {text: "1", owner: "999:998"}}]
  image: {User: app, Volumes: {/data: {}}, WorkingDir: /data}
  sh: touch new; stat -c '%U %a' . seed
  gives: "app 750\napp 755"
  users: true
volume-is-not-in-the-image:
  like: traefik
  image: {Volumes: {/cache/: {}}}
  sh: stat -c '%a %u' /cache
  gives: 755 0
volume-in-a-read-only-root:
  like: postgres, in a restricted pod
  layers: [{/data/: {mode: "1777"}}]
  image: {User: app, Volumes: {/data: {}}}
  security: {readonly_rootfs: true}
  sh: touch /data/file && touch /tmp/file
  gives: "touch: /tmp/file: Read-only file system\nexit 1"
volume-behind-a-link:
  like: images with a volume below /var/run
  layers: [{/run/db/seed: "1", /var/run: {link: /run}}]
  image: {Volumes: {/var/run/db: {}}}
  sh: ls /run/db; grep -c ' /run/db ' /proc/mounts
  gives: "seed\n1"
volume-is-a-link:
  like: rabbitmq's /plugins
  layers: [{/opt/plugins/seed: "1", /plugins: {link: /opt/plugins}}]
  image: {Volumes: {/plugins: {}}}
  sh: ls /plugins/; grep -c ' /opt/plugins ' /proc/mounts
  gives: "seed\n1"
volume-in-a-volume:
  like: images built on wordpress
  layers: [{/site/a: "", /site/uploads/b: ""}]
  image: {Volumes: {/site/uploads: {}, /site: {}}}
  sh: find /site -type f | sort
  gives: "/site/a\n/site/uploads/b"
volume-is-relative:
  like: a Dockerfile with `VOLUME data`
  image: {Volumes: {data: {}}, WorkingDir: /app}
  sh: grep -c ' /data ' /proc/mounts
  gives: "1"

# -- probes and signals

probe-runs-as-the-container:
  like: postgres, mariadb
  image: {User: app, WorkingDir: /tmp, Env: [PATH=/bin, DATA=/data]}
  sh: echo ready; exec sleep 600
  exec: id; pwd; echo $DATA $HOME
  gives: "ready\nuid=999(app) gid=998(app) groups=50(staff),998(app)\n/tmp\n/data /home/app"
  users: true
stop-signal-by-name:
  like: httpd, nginx, postgres
  image: {StopSignal: SIGWINCH}
  sh: &traps for n in 3 15 28 37; do trap "echo signal $n; exit 0" $n; done; echo ready; while :; do sleep 600 & wait; done
  stop: true
  gives: "ready\nsignal 28"
stop-signal-by-number:
  like: a Dockerfile with `STOPSIGNAL 3`
  image: {StopSignal: "3"}
  sh: *traps
  stop: true
  gives: "ready\nsignal 3"
stop-signal-of-systemd:
  like: images with systemd
  image: {StopSignal: SIGRTMIN+3}
  sh: *traps
  stop: true
  gives: "ready\nsignal 37"
first-process-is-the-command:
  like: jenkins, whose tini reaps orphans only as process 1
  sh: echo $$
  gives: "1"
