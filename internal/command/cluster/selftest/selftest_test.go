package selftest

import (
	"bytes"
	"encoding/binary"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestCountWrites(t *testing.T) {
	const written = 70_000 // beyond the first span
	disk := append(bootImage(), make([]byte, diskSize-len(bootImage()))...)
	write := func(n, value uint32) { binary.LittleEndian.PutUint32(disk[sectorOf(n)*sectorSize:], value) }
	for n := uint32(1); n <= written; n++ {
		write(n, n)
	}
	count, err := countWrites(bytes.NewReader(disk))
	require.NoError(t, err)
	assert.Equal(t, written, count)

	for value, want := range map[uint32]string{0: "write 600 of the guest is lost", 7: "has not written there"} {
		write(600, value)
		_, err = countWrites(bytes.NewReader(disk))
		require.ErrorContains(t, err, want)
	}
	_, err = countWrites(bytes.NewReader(disk[:span]))
	require.ErrorContains(t, err, "cannot read")
}

func TestTour(t *testing.T) {
	for hosts, want := range map[string]string{"a": "", "ab": "ba", "abc": "bcbaca", "abcdefg": "bcdefga"} {
		assert.Equal(t, want, strings.Join(tour(strings.Split(hosts, "")), ""))
	}
}
