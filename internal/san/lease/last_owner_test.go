package lease

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/run/runtest"
)

// The fake runner fails the test for any program that is not expected.
func TestLastOwnerRunsSanlockOnlyWhenNeeded(t *testing.T) {
	leases, rows := recorded(t, "512")
	lease, uuid, dev := leases[0], rows[0].resource, t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(dev, "mapper"), 0o700))
	path := filepath.Join(dev, "mapper/vg_san-lvmlock")
	f := runtest.New(t)
	r := New(f, dev, func() time.Duration { return 0 })

	expectTable := func(name string, gen int) {
		f.ExpectLine("sanlock client host_status -D").Stdout(fmt.Sprintf("lockspace lvm_vg_san\n1 timestamp 5\n owner_generation=%d\n owner_name=%s\n", gen, name))
		f.ExpectLine("sanlock client gets -h 1").Stdout(fmt.Sprintf("s lvm_vg_san:2:x:0\nh 1 gen %d timestamp 5 LIVE\n", gen))
	}
	ownerIn := func(gen uint64) string {
		const atGeneration = 40
		binary.LittleEndian.PutUint64(lease[atGeneration:], gen)
		seal(lease)
		require.NoError(t, os.WriteFile(path, append(make([]byte, leaseSize), lease...), 0o600))
		host, self, err := r.LastOwner(t.Context(), "vg_san", leaseSize, uuid)
		require.NoError(t, err)
		assert.False(t, self)
		return host
	}

	expectTable("kvm-a", 2)
	assert.Equal(t, "kvm-a", ownerIn(2))
	assert.Equal(t, "kvm-a", ownerIn(2), "from the cached table")
	assert.Equal(t, "kvm-a", ownerIn(1), "it has rebooted since")
	expectTable("kvm-c", 3)
	assert.Equal(t, "kvm-c", ownerIn(3), "another host has taken the ID")

	f.ExpectLine("sanlock direct dump " + path + ":1048576:1048576").Stdout("offset\n1048576 lvm_vg_san " + uuid + " 0 1 3 1\n").Always()
	lease[0]++
	assert.Equal(t, "kvm-c", ownerIn(3), "only sanlock knows this format")
	lease[0]--
	ownerIn(3)
	_, _, err := r.LastOwner(t.Context(), "vg_san", leaseSize, "another-volume")
	require.ErrorContains(t, err, "belongs to")
}
