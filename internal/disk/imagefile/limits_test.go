package imagefile

import (
	"bytes"
	"encoding/binary"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/limit/limittest"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/storage"
)

func parseDescriptor(text []byte) error {
	return new(Description).parseVMDK(text, func(string, string) (hostfile.File, error) { return hostfile.File{Size: 1 << 40}, nil })
}

func TestTooManyExtentsAreRefusedCheaply(t *testing.T) {
	const extent = "RW 1 FLAT \"a\" 0\n"
	require.NoError(t, parseDescriptor([]byte(strings.Repeat(extent, maxExtents))))
	text := []byte(strings.Repeat(extent, maxHeader/len(extent)))
	limittest.Refuses(t, "4096 extents", func() error { return parseDescriptor(text) })
}

func TestRepeatedClusterTablesAreRefusedCheaply(t *testing.T) {
	const clusterBits, cluster = 21, 1 << 21
	for entries, limit := range map[int]string{1 << 20: "16 GiB of cluster tables", 4096: "larger than the file"} {
		be, start := binary.BigEndian, make([]byte, cluster)
		be.PutUint32(start[20:], clusterBits)
		be.PutUint32(start[36:], uint32(entries))
		be.PutUint64(start[40:], cluster)
		path := t.TempDir() + "/image"
		require.NoError(t, os.WriteFile(path, append(start, bytes.Repeat(be.AppendUint64(nil, cluster), entries)...), 0o600))
		fs := &hostfile.FS{}
		f, err := fs.Stat(t.Context(), path)
		require.NoError(t, err)
		limittest.Refuses(t, limit, func() error { return checkEncrypted(t.Context(), fs, f, start, storage.Header{}) })
	}
}

func FuzzDescriptor(f *testing.F) {
	f.Add([]byte("# Disk DescriptorFile\nparentCID=ffffffff\nRW 2048 FLAT \"a-flat.vmdk\" 0\nRW 2048 SPARSE \"b.vmdk\"\n"))
	f.Fuzz(func(t *testing.T, text []byte) { limittest.Linear(t, len(text), func() { _ = parseDescriptor(text) }) })
}
