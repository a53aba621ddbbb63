package watch

import (
	"context"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"golang.org/x/sys/unix"
)

func TestDisks(t *testing.T) {
	sys := fstest.MapFS{
		"block/dm-0/dm/uuid": {Data: []byte("mpath-3600a0b80\n")},
		"block/dm-1/dm/uuid": {Data: []byte("\n")},
		"block/dm-3/dm/uuid": {Data: []byte("LVM-abc\n")},
	}
	for name, tt := range map[string]struct {
		message
		hint bool
	}{
		"a new LUN":              {fromKernel(uevent("add", "sdb")), true},
		"a removed LUN":          {fromKernel(uevent("remove", "sdb")), true},
		"a resized LUN":          {fromKernel(uevent("change", "sdb", "RESIZE=1")), true},
		"a multipath map":        {fromKernel(uevent("change", "dm-0")), true},
		"a map without UUID":     {fromKernel(uevent("change", "dm-1")), true},
		"lost messages":          {message{err: unix.ENOBUFS}, true},
		"LVM has closed a PV":    {fromKernel(uevent("change", "sdb", "SYNTH_UUID=0")), false},
		"a new volume":           {fromKernel(uevent("add", "dm-3")), false},
		"a resumed volume":       {fromKernel(uevent("change", "dm-3")), false},
		"a short-lived volume":   {fromKernel(uevent("change", "dm-4")), false},
		"a deactivated volume":   {fromKernel(uevent("remove", "dm-4")), false},
		"a network card":         {fromKernel("add@/devices/x\x00ACTION=add\x00SUBSYSTEM=net\x00"), false},
		"not sent by the kernel": {message{text: uevent("add", "sdb"), sender: 4711, groups: kernelGroup}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScript()
				changed := make(chan struct{}, 1)
				go func() { assert.ErrorIs(t, Disks(sys)(t.Context(), s, changed), context.Canceled) }()
				s.messages <- tt.message
				time.Sleep(2 * settle)
				assert.Equal(t, tt.hint, len(changed) == 1)
			})
		})
	}
}
