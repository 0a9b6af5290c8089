# A virtual machine for Hardway on macOS; see install.md. Not tested: it follows Lima's documentation.
minimumLimaVersion: 2.0.0
base: ["template:_images/debian-13", "template:_default/mounts"]
cpus: 4
memory: 6GiB
disk: 30GiB
containerd: {system: false, user: false}
provision:
  - mode: system
    script: |
      #!/bin/sh
      set -e
      export DEBIAN_FRONTEND=noninteractive
      command -v make && exit
      apt-get update
      apt-get install --yes git make python3
