package prereq

import (
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

func TestFileComparison(t *testing.T) {
	source := File{Mount: "a", Local: true, Inode: 7, Modified: 5e9, Sample: "s", Partial: true}
	lun := File{Block: true, WWID: "1", Sample: "s"}
	for name, tt := range map[string]struct {
		source, here File
		same, copied bool
	}{
		"exported by the source": {source, File{Mount: "b", Inode: 7, Modified: 5e9}, true, false},
		"another file server":    {source, File{Mount: "b", Inode: 7, Modified: 6e9}, false, false},
		"cloned host":            {source, File{Mount: "b", Local: true, Inode: 7, Modified: 5e9, Sample: "s"}, false, true},
		"outdated large copy":    {source, File{Inode: 8, Modified: 4e9, Sample: "s"}, false, false},
		"same LUN":               {lun, File{Block: true, WWID: "1"}, true, false},
		"another LUN":            {lun, File{Block: true, WWID: "2", Sample: "s"}, false, false},
	} {
		assert.Equal(t, tt.same, tt.source.same(tt.here), name)
		assert.Equal(t, tt.copied, tt.source.copied(tt.here), name)
	}
}

func TestStateInPrivateTmpIsNotTakenForAbsent(t *testing.T) {
	root := t.TempDir()
	require.NoError(t, os.MkdirAll(root+"/proc/self", 0o700))
	require.NoError(t, os.WriteFile(root+"/proc/self/mountinfo", []byte("1 0 8:1 / / rw\n2 1 8:1 /tmp/systemd-private-1-virtlvmd.service/tmp /tmp rw\n"), 0o600))
	c := Collector{Host: Host{Resolver: &domain.Resolver{Root: root}}}
	require.ErrorIs(t, c.State(gueststate.Location{Path: "/tmp/vars"}, gueststate.Item{}), errHidden)
	require.NoError(t, c.State(gueststate.Location{Path: "/tmpl/vars"}, gueststate.Item{}))
}

func TestStateOfAnotherGuestIsNotReplaced(t *testing.T) {
	h := Host{Resolver: &domain.Resolver{Root: t.TempDir()}, Definitions: func() ([]*domain.Domain, error) {
		return []*domain.Domain{{Name: "vm2", UUID: "2", TPMs: []domain.TPM{{Backend: "emulator", SourcePath: "/srv/tpm/vm2"}}}}, nil
	}}
	require.ErrorContains(t, h.checkState("1", Need{Name: "/srv/tpm"}), "guest vm2 uses that path")
	require.NoError(t, h.checkState("2", Need{Name: "/srv/tpm"}))
}
