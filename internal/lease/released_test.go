package lease

import (
	"encoding/binary"
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A contended lease captured from disk, which host 2 wrote on behalf of host 1.
func TestReleased(t *testing.T) {
	for name, tt := range map[string]struct {
		owner, writer uint64
		flags         uint32
		free          bool
	}{
		"written by the other host, and let go": {1, 2, 1, true},
		"written by the other host, and held":   {1, 2, 0, false},
		"written by its owner":                  {1, 1, 1, false}, // the owner is about to mark it free
		"another host's by now":                 {2, 1, 1, false},
	} {
		for _, size := range []int{512, 4096} {
			disk := make([]byte, 4*4096)
			binary.LittleEndian.PutUint32(disk, leaderMagic)
			binary.LittleEndian.PutUint32(disk[12:], uint32(size))
			binary.LittleEndian.PutUint64(disk[32:], tt.owner)
			binary.LittleEndian.PutUint64(disk[176:], tt.writer)
			binary.LittleEndian.PutUint32(disk[2*size+52:], tt.flags)
			free, err := released(func(at int64) ([]byte, error) { return disk[at : at+4096], nil }, 1)
			require.NoError(t, err, name)
			assert.Equal(t, tt.free, free, "%s, sectors of %d bytes", name, size)
		}
	}
	_, err := released(func(int64) ([]byte, error) { return make([]byte, 4096), nil }, 1)
	require.Error(t, err)
	_, err = released(func(int64) ([]byte, error) { return nil, errors.New("input/output error") }, 1)
	require.Error(t, err)
}
