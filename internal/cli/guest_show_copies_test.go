package cli

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
)

func TestGuestShowSaysWhenTheSourceCanGo(t *testing.T) {
	f := newFakeCluster(t)
	f.respond(api.RouteGuests, []api.Guest{{Name: "vm1", UUID: vm1UUID}})
	show := func(second api.DiskCopy) string {
		second.Kind = api.CopyOfImport
		second.Sources = []string{"/nfs/b"}
		first := api.DiskCopy{Kind: api.CopyOfImport, State: api.CopyComplete, Sources: []string{"/nfs/a"}}
		drives := []api.GuestDrive{{Target: "sda", Copy: &first}, {Target: "sdb", Copy: &second}}
		f.respond(api.RouteGuestResources, []api.GuestResources{{UUID: vm1UUID, Drives: drives}})
		return succeed(t, "guest show vm1")
	}

	copying := show(api.DiskCopy{State: api.CopyRunning, Done: 1 << 30, Total: 4 << 30, Left: 90})
	assert.Regexp(t, `import: +sdb is being copied, 25% of 4.00 GiB, 1m30s left\nsource: +still needed.*: /nfs/a, /nfs/b\n`, copying)
	assert.Regexp(t, `sdb may contain mixed data.*\nsource: +still needed`, show(api.DiskCopy{State: api.CopyChanged}))
	assert.Regexp(t, `source: +no longer needed: /nfs/a, /nfs/b\n`, show(api.DiskCopy{State: api.CopyComplete}))
}
