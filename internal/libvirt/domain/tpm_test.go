package domain

import (
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestTPMBlocker(t *testing.T) {
	resolver := &Resolver{Root: t.TempDir()}
	require.NoError(t, os.MkdirAll(resolver.Root+"/proc/self", 0o700))
	mounts := "/dev/sda1 / ext4 rw 0 0\nnas:/tpm /mnt/nas nfs4 rw 0 0\n"
	require.NoError(t, os.WriteFile(resolver.Root+"/proc/self/mounts", []byte(mounts), 0o600))

	for _, c := range []struct {
		kind, path string
		blocks     bool
	}{
		{"file", "/dev/vg_san/tpm", true},
		{"file", "/dev/sdb", true},
		{"file", "/mnt/nas/vm1", true},
		{"file", "/srv/vm1", false},
		{"dir", "/mnt/nas/vm1", false},
		{"", "", false},
	} {
		guest := &Domain{TPMs: []TPM{{Backend: "emulator", SourceType: c.kind, SourcePath: c.path}}}
		assert.Equal(t, c.blocks, resolver.TPMBlocker(guest) != "", c)
	}
}
