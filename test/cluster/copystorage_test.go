package cluster

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/libvirt/running"
	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// lockForWriting gives the QEMU of vm1 the image locks that NBD exports take.
func lockForWriting(t *testing.T, h *Host, paths []string) {
	snap, err := running.New(h.Virt.RunDir(), h.dir+"/proc").Observe()
	require.NoError(t, err)
	dir := fmt.Sprint(h.dir, "/proc/", snap.ByUUID[UUID(1)].PID)
	require.NoError(t, errors.Join(os.MkdirAll(dir+"/fd", 0o700), os.MkdirAll(dir+"/fdinfo", 0o700)))
	for i, path := range paths {
		require.NoError(t, os.Symlink(h.dir+path, fmt.Sprint(dir, "/fd/", 90+i)))
		require.NoError(t, os.WriteFile(fmt.Sprint(dir, "/fdinfo/", 90+i), []byte("pos:\t0\nlock:\t1: OFDLCK ADVISORY  READ -1 fe:00:17138 100 101\n"), 0o600))
	}
}

func TestCopyStorageWithALocalDisk(t *testing.T) {
	t.Parallel()
	const local = "/local.img"
	for name, tt := range map[string]struct {
		copied  []string
		lazy    byte
		refusal string
	}{
		"the local disk": {copied: []string{local}},
		"a volume too":   {copied: []string{local, "/dev/vg_san/vm1"}, refusal: "would copy vg_san/vm1 onto itself"},
		"no evidence":    {refusal: "cannot be determined"},
		"lazy refcounts": {copied: []string{local}, lazy: 1, refusal: "could damage vg_san/vm1"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			image := san.Qcow2Image(rigSize, "", "")
			image[87] = tt.lazy
			require.NoError(t, os.WriteFile(r.data("vg_san/vm1"), image, 0o600))
			for _, h := range r.c.Hosts {
				require.NoError(t, os.WriteFile(h.dir+local, make([]byte, 4096), 0o600))
			}
			define(t, r.a, "vm1", 1, Disk{Path: "vm1", Format: "qcow2"}, Disk{Path: local})
			r.startVM1()
			err := fakevirt.Migrate(ctx, r.a.Virt, r.b.Virt, "vm1", fakevirt.MigrateOptions{CopyStorageAll: true, Step: func(s fakevirt.Step) error {
				if s == fakevirt.StepLaunched {
					lockForWriting(t, r.b, tt.copied)
					r.b.StopDaemon() // the obligation to verify is journalled
					r.b.StartDaemon()
				}
				return nil
			}})
			if tt.refusal == "" {
				require.NoError(t, err)
				r.runsOn(r.b)
				return
			}
			require.ErrorContains(t, err, tt.refusal)
			require.ErrorContains(t, err, "--to-host HOST --to-vg VG")
			r.runsOn(r.a)
		})
	}
}
