package cli

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
)

func TestRestoreSubmitsTheBackupThatWasConfirmed(t *testing.T) {
	f := newFakeCluster(t)
	plan := api.CommandPlan{Kind: api.KindBackupRestore, Backups: []api.PlannedBackup{{ID: "b1"}}, Guests: []api.PlannedGuest{{Guest: "vm1"}}}
	plan.Digest = "kvm-a:1"
	f.respond(api.RouteCommandPlan, plan)
	const restore = "backup restore vm1 --detach"
	s := onTerminal(t, 80, restore)
	assert.Contains(t, s.answer(t, "n\n"), "Replace guest vm1 with backup b1")
	s.wait()
	assert.Contains(t, f.lastRequest(), api.RouteCommandPlan)

	s = onTerminal(t, 80, restore)
	s.answer(t, "y\n")
	s.wait()
	assert.Contains(t, f.lastRequest(), `"confirmed":"kvm-a:1"`)

	onTerminal(t, 80, restore+" --undo --yes").wait()
	assert.Contains(t, f.lastRequest(), api.KindBackupUndo)

	plan.Guests = nil // it was deleted
	f.respond(api.RouteCommandPlan, plan)
	onTerminal(t, 80, restore).wait()
	assert.Contains(t, f.lastRequest(), `"confirmed":"kvm-a:1"`)
}
