package crash

import (
	"context"
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/libvirt/running"
)

const (
	start   = "2020-01-01 09:00:00.000+0000: starting up libvirt version: 9.0.0\n/usr/bin/qemu-system-x86_64 \\\n-msg timestamp=on\n"
	abort   = "qemu-system-x86_64: blockdev-nbd.c:62: nbd_blockdev_client_closed: Assertion `nbd_server' failed."
	stopped = "2020-01-01 12:00:05.250+0000: shutting down, reason="
	crashed = stopped + "crashed"
)

var noon = time.Date(2020, 1, 1, 12, 0, 0, 0, time.UTC)

func TestLastCrash(t *testing.T) {
	const fatal = "2020-01-01T12:00:05.1Z qemu-system-x86_64: out of memory"
	for name, tt := range map[string]struct{ log, want string }{
		"running":             {"", ""},
		"assertion":           {abort + "\n" + crashed, abort},
		"error":               {fatal + "\n" + crashed, fatal},
		"killed":              {"char device redirected to /dev/pts/1 (label charserial0)\n" + crashed, crashed},
		"old warning":         {"2020-01-01T09:00:01.1Z qemu-system-x86_64: warning: x\n" + crashed, crashed},
		"started again":       {abort + "\n" + crashed + "\n" + strings.Replace(start, "09:00", "12:01", 1), abort},
		"before the command":  {abort + "\n" + strings.Replace(crashed, "12:00", "11:59", 1), ""},
		"destroyed":           {"2020-01-01T12:00:05.1Z qemu-system-x86_64: terminating on signal 15\n" + stopped + "destroyed", ""},
		"refused start":       {fatal + "\n" + stopped + "failed", ""},
		"assertion at start":  {abort + "\n" + stopped + "failed", abort},
		"cancelled migration": {"2020-01-01T12:00:05.1Z qemu-system-x86_64: load of migration failed: Input/output error\n" + crashed, ""},
	} {
		assert.Equal(t, tt.want, lastCrash(strings.Split(start+tt.log+"\n", "\n"), noon), name)
	}
}

// peer answers with the callCrash of a Finder.
type peer struct{ Finder }

func (p peer) Call(ctx context.Context, _, _ string, in, out any) error {
	answer, err := p.PeerRoute().Handle(ctx, "kvm-a", func(q any) error { *q.(*query) = in.(query); return nil })
	*out.(*string) = answer.(string)
	return err
}

func TestCrashThatLibvirtNoticesLate(t *testing.T) {
	b := Finder{Root: t.TempDir()}
	require.NoError(t, os.MkdirAll(b.Root+LogDir, 0o700))
	observations := 0
	b.Observe = func(_, _ string) (running.Snapshot, error) {
		if observations++; observations == 1 {
			return running.Snapshot{ByUUID: map[string]running.Guest{"u": {Name: "vm1", PID: 1, State: "paused", Alive: running.Gone}}}, nil
		}
		return running.Snapshot{}, os.WriteFile(b.Root+LogDir+"/vm1.log", []byte(start+abort+"\n"+crashed+"\n"), 0o600)
	}
	noGuests := func(_, _ string) (running.Snapshot, error) { return running.Snapshot{}, nil }
	a := Finder{Host: "kvm-a", Root: t.TempDir(), Peers: peer{b}, Observe: noGuests}
	plan, err := json.Marshal(api.MigrateArgs{Guest: "vm1", To: "kvm-b"})
	require.NoError(t, err)
	c := command.Command{Kind: api.KindGuestMigrate, Plan: plan, Created: noon, Targets: []command.Target{{Volume: model.VolumeID{LV: "u"}, Name: "vm1"}}}
	assert.Equal(t, []api.Warning{{
		Code: api.WarnCrashed, Host: "kvm-b",
		Message: "the QEMU process of guest vm1 crashed on kvm-b during the command; " +
			"the last message in /var/log/libvirt/qemu/vm1.log is: " + abort,
	}}, a.During(t.Context(), c))
}
