package expire

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
)

func TestBackupsWaitForEveryRestore(t *testing.T) {
	check := func(host api.HostCommands) error {
		host.Host = "kvm-b"
		b := Backups{Commands: func(context.Context) []api.HostCommands { return []api.HostCommands{{Host: "kvm-a"}, host} }}
		return b.checkNoReader(t.Context())
	}
	assert.ErrorContains(t, check(api.HostCommands{Commands: []api.Command{{ID: 7, Kind: api.KindBackupRestore}}}), "command 7 on kvm-b")
	assert.ErrorContains(t, check(api.HostCommands{Problem: "it does not answer"}), "cannot determine whether kvm-b is restoring")
	assert.NoError(t, check(api.HostCommands{Commands: []api.Command{
		{Kind: api.KindBackupRestore, Finished: time.Now()}, {Kind: api.KindBackupCreate},
	}}))
}
