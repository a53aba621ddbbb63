package lvm

import (
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestDataStartOfRealLabel(t *testing.T) {
	label, err := hex.DecodeString("4c4142454c4f4e450100000000000000c0c441d9200000004c564d3220303031" +
		"6d4665375162795053674d617772386c62386d5975393575647a7232726e6f6a" +
		"0000000002000000000010000000000000000000000000000000000000000000" +
		"0000000000000000001000000000000000f00f00000000000000000000000000" +
		"00000000000000000200000001000000")
	require.NoError(t, err)
	device := make([]byte, 4096)
	copy(device[512:], label)
	start, err := parseDataStart(device)
	require.NoError(t, err)
	assert.EqualValues(t, 1<<20, start)

	device[512+74]++
	_, err = parseDataStart(device)
	assert.Error(t, err, "a damaged label must not locate any volume")
}
