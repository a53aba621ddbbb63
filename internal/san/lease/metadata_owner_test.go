package lease

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/run/runtest"
)

// asMetadataLease renames a recorded lease.
func asMetadataLease(recording []byte) []byte {
	const atResource = 104
	lease := bytes.Clone(recording)
	clear(lease[atResource:][:48])
	copy(lease[atResource:], metadataResource)
	seal(lease)
	return lease
}

// volumeWith reads a lease volume that is zero apart from some leases, by offset.
func volumeWith(leases map[int64][]byte) func(offset, length int64) ([]byte, error) {
	return func(offset, length int64) ([]byte, error) {
		data := make([]byte, length)
		for start, lease := range leases {
			if offset >= start && offset < start+int64(len(lease)) {
				copy(data, lease[offset-start:])
			}
		}
		return data, nil
	}
}

func TestMetadataIsOwned(t *testing.T) {
	for sector, sizes := range map[string][]int64{"512": {leaseSize}, "4096": leaseSizes()} {
		leases, rows := recorded(t, sector)
		for _, size := range sizes {
			for i, row := range rows {
				volume := volumeWith(map[int64][]byte{metadataPosition * size: asMetadataLease(leases[i])})
				isOwned, err := MetadataIsOwned("vg_san", volume)
				require.NoError(t, err)
				assert.Equal(t, row.timestamp != 0, isOwned, "%s-byte sectors, size %d, lease %d", sector, size, i)

				_, err = MetadataIsOwned("vg_other", volume)
				assert.ErrorIs(t, err, errUnknownLease)
			}
		}
		_, err := MetadataIsOwned("vg_san", volumeWith(map[int64][]byte{metadataPosition * leaseSize: leases[1]}))
		assert.ErrorIs(t, err, errUnknownLease, "the lease of a volume")
	}
}

func TestLeaseOfAFormerVGIsIgnored(t *testing.T) {
	leases, _ := recorded(t, "4096")
	owned := asMetadataLease(leases[0])
	free := asMetadataLease(leases[3])
	isOwned, err := MetadataIsOwned("vg_san", volumeWith(map[int64][]byte{0: lockspaceOf8MiB(), 66 << 20: free, 66 * 8 << 20: owned}))
	require.NoError(t, err)
	assert.True(t, isOwned)
}

func lockspaceOf8MiB() []byte {
	record := make([]byte, block)
	binary.LittleEndian.PutUint32(record, hostMagic)
	binary.LittleEndian.PutUint32(record[8:], 0x80)
	return record
}

// The runner fails the test if sanlock is asked for a lease at the offset of another size.
func TestMetadataHoldersWithLargeSectors(t *testing.T) {
	leases, _ := recorded(t, "4096")
	r := New(runtest.New(t), t.TempDir(), nil)
	path := r.lockVolume("vg_san")
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
	volume, err := os.Create(path)
	require.NoError(t, err)
	require.NoError(t, volume.Truncate(67*8<<20))
	for offset, data := range map[int64][]byte{0: lockspaceOf8MiB(), 66 * 8 << 20: asMetadataLease(leases[3])} {
		_, err := volume.WriteAt(data, offset)
		require.NoError(t, err)
	}
	require.NoError(t, volume.Close())

	holders, err := r.MetadataHolders(t.Context(), "vg_san")
	require.NoError(t, err)
	assert.Empty(t, holders)
}
