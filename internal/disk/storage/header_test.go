package storage

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func create(t testing.TB, args string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "image")
	out, err := exec.Command("qemu-img", append(strings.Fields("create -u "+args), path, "4M")...).CombinedOutput()
	require.NoError(t, err, "the tests need qemu-utils: %s", out)
	return path
}

func TestReadHeader(t *testing.T) {
	for args, want := range map[string]Header{
		"qcow2":                               {Size: 4 << 20},
		"qcow2 -o compat=0.10 -F raw -b base": {Size: 4 << 20, Backing: "base", BackingFormat: Raw, Options: []string{OptionV2}},
		"qcow2 -o cluster_size=512,lazy_refcounts=on,refcount_bits=8":                  {Size: 4 << 20, Options: []string{"cluster_size=512", "lazy_refcounts=on", "refcount_bits=8"}},
		"qcow2 --object secret,id=s,data=x -o encrypt.format=aes,encrypt.key-secret=s": {Size: 4 << 20, Unrecognised: "qcow2 encryption other than LUKS"},
		"qcow -F raw -b /base": {Backing: "/base"},
		"qed -F raw -b /base":  {Backing: "/base"},
	} {
		path := create(t, "-f "+args)
		got, err := ReadHeader(t.Context(), path, strings.Fields(args)[0])
		require.NoError(t, err, args)
		assert.Equal(t, want, got, args)
		_, err = ReadHeader(t.Context(), path, LUKS)
		require.ErrorIs(t, err, ErrFormat, "the format is never guessed")
	}
}

func TestUnknownFeaturesAreRefused(t *testing.T) {
	image, err := os.ReadFile(create(t, "-f qcow2"))
	require.NoError(t, err)
	for bit, want := range map[byte]string{featureCorrupt: "corrupt", 0x80: "qcow2 features 0x80"} {
		image[79] = bit
		var v Volume
		v.Image.Format = Qcow2
		v.Image.Header, err = ParseHeader(image, Qcow2)
		require.NoError(t, err)
		require.ErrorContains(t, v.Check(Move), want)
		require.NoError(t, v.Check(Delete))
	}
}

func FuzzParseHeader(f *testing.F) {
	image, err := os.ReadFile(create(f, "-f qcow2 -F raw -b /base"))
	require.NoError(f, err)
	f.Add(image[:1024])
	f.Add(image[:100])
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, format := range []string{Qcow2, LUKS, "qcow", "qed"} {
			h, _ := ParseHeader(b, format)
			require.Contains(t, string(b), h.Backing)
			require.GreaterOrEqual(t, min(h.Size, h.Keys.Offset, h.Keys.Length), int64(0))
		}
	})
}
