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
      command -v python3.14 && exit
      apt-get update
      apt-get install --yes git make pipx
      UV_PYTHON_INSTALL_DIR=/opt/python UV_PYTHON_BIN_DIR=/usr/local/bin pipx run uv python install 3.14
