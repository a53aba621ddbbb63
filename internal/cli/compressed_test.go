package cli

import (
	"bytes"
	"compress/gzip"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestCompressedTextHasTheSameLimit(t *testing.T) {
	pack := func(text string) []byte {
		var packed bytes.Buffer
		out := gzip.NewWriter(&packed)
		_, err := out.Write([]byte(text))
		require.NoError(t, err)
		require.NoError(t, out.Close())
		return packed.Bytes()
	}
	packed := pack("#cloud-config\n")
	data, err := readUnpacked(bytes.NewReader(packed))
	require.NoError(t, err)
	assert.Equal(t, "#cloud-config\n", string(data))

	_, err = readUnpacked(bytes.NewReader(packed[:len(packed)-1]))
	require.ErrorContains(t, err, "cannot decompress")
	_, err = readUnpacked(bytes.NewReader(pack(strings.Repeat("#", 1<<20))))
	require.ErrorContains(t, err, "larger than 256 KiB")
}
