#!/bin/bash
# admin.sh DIR SEED SEQUENCES SHARDS REPLAY [FLAG...] - runs $ADMIN_TEST from DIR/cluster.test, for make admin, hostile and remedies.
set -euo pipefail
dir=$1 seed=$2 sequences=$3 shards=$4 replay=$5
shift 5
cd "$(dirname "$0")/../test/cluster/random"
test=("$dir/cluster.test" -test.run "^${ADMIN_TEST:?}\$" -test.v -test.timeout 0)
[ -z "$replay" ] || exec "${test[@]}" -admin.replay "$replay" "$@"

rm -f "$dir"/*.log
echo "admin: the logs are $dir/*.log"
each=$(((sequences + shards - 1) / shards)) pids=() status=0
trap 'kill "${pids[@]}" 2>/dev/null' INT TERM
for ((i = 0; i < shards; i++)); do
    # A simulation has little to do in parallel, and idle threads would take time from the other shards.
    GOMAXPROCS=1 "${test[@]}" -admin.seed $((seed + i * each)) -admin.sequences "$each" "$@" >"$dir/$i.log" 2>&1 &
    pids+=($!)
done
for pid in "${pids[@]}"; do
    wait "$pid" || status=1
done
awk '/ of +[0-9]+ succeeded$/ { ok[$1] += $2; tried[$1] += $4 }
    END { for (a in ok) printf "%-26s %6d of %6d succeeded\n", a, ok[a], tried[a] }' "$dir"/*.log | sort
grep -hE '^ +(replay: |([a-z_]+\.go:[0-9]+: )?violation: |Messages: |--- FAIL)|^panic: ' "$dir"/*.log || true
echo "admin: $(cat "$dir"/*.log | grep -c '^ *--- PASS: .*/seed=') of $((each * shards)) sequences passed in $SECONDS s"
exit "$status"
