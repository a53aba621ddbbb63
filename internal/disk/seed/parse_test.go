package seed

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestParseReturnsTheContent(t *testing.T) {
	want := Content{
		Identity: Identity{UUID: "id", Name: "web"}, SSHKeys: []string{"ssh-ed25519 AAAA <a&b>"},
		UserData: strings.Repeat("0123456", MaxText/7), NetworkConfig: "version: 2\n",
	}
	image, err := want.Image()
	require.NoError(t, err)
	got, err := Parse(image)
	require.NoError(t, err)
	assert.Equal(t, want, got)

	_, err = Parse(make([]byte, Size))
	require.ErrorContains(t, err, "no longer contains")
	clear(image[sector:])
	_, err = Parse(image)
	require.ErrorIs(t, err, ErrDamaged)
}

func FuzzParse(f *testing.F) {
	valid, err := Content{UserData: strings.Repeat("x", 9000)}.Image()
	require.NoError(f, err)
	for _, offset := range []uint16{11, 13, 14, 16, 17, 22, sector + 3} {
		f.Add(offset, []byte{0, 0})
		f.Add(offset, []byte{0xff, 0xff})
	}
	f.Fuzz(func(t *testing.T, offset uint16, damage []byte) {
		image := slices.Clone(valid)
		copy(image[offset:], damage)
		if c, err := Parse(image); err == nil {
			assert.Less(t, len(c.UserData), Size)
		}
	})
}
