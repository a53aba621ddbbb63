#!/bin/bash
# cockpit.sh RUN_DIR PORT - serves cockpit/dist on loopback for the daemon whose sockets are in RUN_DIR, and prints
# the page's URL. Environment: COCKPIT_WS, the program; SESSION_USER, the user of the session (needs root).
#
# The session has no login and gives full access to its user's account, so the URL contains a secret.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
run_dir=$1 port=$2
home=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null; rm -rf "$home"' EXIT
trap 'exit 130' INT TERM HUP

mkdir -p "$home"/{share,etc}/cockpit
cp -r "$here/../../cockpit/dist" "$home/share/cockpit/virtlvm"
sed -i -e '/"conditions"/d' -e "s|/run/virtlvm|$run_dir|" "$home/share/cockpit/virtlvm/manifest.json"
secret=$(</proc/sys/kernel/random/uuid)
printf '[WebService]\nUrlRoot=/%s\n' "$secret" >"$home/etc/cockpit/cockpit.conf"
cp "$COCKPIT_WS" "$home/cockpit-ws" # the session's user may have no access to the original

become=()
if [ -n "${SESSION_USER:-}" ]; then
	chown -R "$SESSION_USER" "$home"
	become=(--reuid "$SESSION_USER" --regid "$(id -g "$SESSION_USER")" --clear-groups)
fi
HOME=$home XDG_RUNTIME_DIR=$home XDG_DATA_HOME=$home/share XDG_CONFIG_DIRS=$home/etc COCKPIT_WS_PROCESS_IDLE=86400 \
	setpriv "${become[@]}" --pdeathsig TERM \
	"$home/cockpit-ws" --no-tls --address 127.0.0.1 --port "$port" --local-session cockpit-bridge >"$home/log" 2>&1 &
until (exec 3<>"/dev/tcp/127.0.0.1/$port") 2>/dev/null || ! kill -0 $! 2>/dev/null; do sleep 0.2; done
echo "http://127.0.0.1:$port/$secret/cockpit/@localhost/virtlvm/index.html"
wait $! || {
	echo "cockpit-ws has failed: $(<"$home/log")" >&2
	exit 1
}
