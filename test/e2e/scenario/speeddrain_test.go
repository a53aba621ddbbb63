//go:build e2e

package scenario

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

// speedOfDrain compares the drain of 20 guests with the same virsh commands, as many at a time, which bring them back.
func speedOfDrain(e *env) {
	const (
		guests = 20
		create = "virtlvm guest create speedN --image /root/idle.img --size 8M --memory 32M --network none && virsh -q start speedN"
	)
	require.NoError(e, e.a.WriteFile(e.ctx, "/root/idle.img", cluster.IdleBootSector()))
	defer e.must(e.a, "rm /root/idle.img")
	defer e.removeGuests("speed")
	e.must(e.a, fmt.Sprintf("seq %d | xargs -P 3 -I N sh -c %s >/dev/null", guests, cluster.Quote(create)))

	// The return from a first drain shows which command virtlvm runs in that direction.
	e.must(e.a, "virtlvm host drain kvm-a && virtlvm host restore kvm-a")
	virsh := fmt.Sprintf("seq %d | xargs -P %d -I N %s", guests, api.DefaultParallelMigrations, e.lastMigration(e.b, "speedN"))
	e.Log(virsh)

	taken := samples{}
	requireAllOn := func(h *cluster.Host) {
		require.Equal(e, strconv.Itoa(guests), e.must(h, "virsh -q list --state-running | grep -c speed"))
	}
	for range rounds {
		e.sample(taken, "drain", e.a, "virtlvm host drain kvm-a")
		requireAllOn(e.b)
		e.sample(taken, "virsh", e.b, virsh)
		requireAllOn(e.a)
		e.must(e.a, "virtlvm host restore kvm-a")
	}
	e.compare("drain", taken["drain"], taken["virsh"], 1.1)
}

// lastMigration returns the command line of a host's newest job, which must be a migration, for another guest.
func (e *env) lastMigration(h *cluster.Host, guest string) string {
	var job struct{ Steps [][]string }
	require.NoError(e, json.Unmarshal([]byte(e.must(h, "cat $(ls -t /var/lib/virtlvm/jobs/*/job.json | head -n 1)")), &job))
	argv := job.Steps[0]
	require.True(e, slices.Contains(argv, "migrate"), "%v", argv)
	argv[len(argv)-2] = guest
	for i, word := range argv {
		argv[i] = cluster.Quote(word)
	}
	return strings.Join(argv, " ")
}
