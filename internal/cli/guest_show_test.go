package cli

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
)

func TestGuestShowAnswersWhatProtectsAGuest(t *testing.T) {
	f := newFakeCluster(t)
	f.respond(api.RouteGuests, []api.Guest{{Name: "vm1", UUID: vm1UUID}})
	for _, route := range []string{api.RouteClusterGuests, api.RouteSnapshots, api.RouteBackups} {
		f.respond(route, api.NewError(api.KindUnreachable, "no answer"))
	}
	for _, part := range []string{"HA", "snapshots", "backup"} {
		assert.Regexp(t, part+`: +unknown`, succeed(t, "guest show vm1"), "the query has failed")
	}

	taken := time.Date(2026, 1, 2, 3, 4, 5, 0, time.Local)
	ha := &api.GuestHA{State: "protected", Priority: 5, Apart: "db"}
	rules := api.PlacementRules{Hosts: []string{"kvm-a", "kvm-b"}, Apart: "db", Together: "shop"}
	drive := api.GuestDrive{Target: "vda", Device: "disk", Source: "vg/a", Format: "qcow2", Size: 8 << 40, Allocated: 1 << 30}
	damaged := api.Backup{Created: taken.Add(time.Hour), Problem: "damaged"}
	f.respond(api.RouteClusterGuests, api.ClusterGuests{Guests: []api.ClusterGuest{{UUID: vm1UUID, Registered: true, HA: ha, Rules: rules}}})
	f.respond(api.RouteGuestResources, []api.GuestResources{{UUID: vm1UUID, Drives: []api.GuestDrive{drive}}})
	f.respond(api.RouteSnapshots, []api.GuestSnapshot{{Name: "before"}, {Name: "after"}})
	f.respond(api.RouteBackups, []api.BackupDirectory{{Backups: []api.Backup{{Created: taken}, damaged}}})
	f.respond(api.RouteBackupStatus, []api.BackupStatus{{UUID: vm1UUID, Policy: "nightly", State: api.BackupFailed, Problem: "no space"}})
	out := succeed(t, "guest show vm1")
	for _, want := range []string{
		`HA: +protected, priority 5`, `allowed: +kvm-a, kvm-b`, `apart: +db`, `together: +shop`,
		`snapshots: +before after`, `backup: +2026-01-02 03:04:05`,
		`policy: +nightly is failed: no space`, `vda +disk +vg/a +qcow2 +8.00 TiB +1.00 GiB`,
	} {
		assert.Regexp(t, want, out)
	}
	assert.Contains(t, succeed(t, "guest show vm1 --json"), `"volumes":`)
}
