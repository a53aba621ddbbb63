#!/bin/bash
# Prints the directory that has the Python package cloudinit, after installing the libraries that it needs. cloud-init itself is
# only unpacked into DIR, because as a service it would reconfigure this machine.
# usage: cloud-init.sh DIR
set -euo pipefail

tools=$(dirname "$0")
libraries=/usr/lib/python3/dist-packages
needs=(/usr/bin/python3:python3 ip:iproute2 ssh-keygen:openssh-client /usr/sbin/useradd:passwd)
for module in configobj jinja2 jsonschema oauthlib requests serial yaml; do
	needs+=("$libraries/$module:python3-$module")
done
"$tools/need.sh" "${needs[@]}" "$libraries/jsonpatch.py:python3-jsonpatch" >&2
# The file name of this one depends on the architecture.
/usr/bin/python3 -c 'import netifaces' 2>/dev/null || "$tools/need.sh" "$libraries/netifaces:python3-netifaces" >&2

program=$("$tools/unpack.sh" "$1" cloud-init cloud-init)
realpath "$(dirname "$program")/../lib/python3/dist-packages"
