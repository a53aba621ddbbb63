package imagefile

import (
	"crypto/rand"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/disk/hostfile"
)

func TestDecideFormat(t *testing.T) {
	for _, tt := range []struct {
		file                  hostfile.File
		start, declared, want string
	}{
		{hostfile.File{Path: "cloud.img", Size: 512}, "QFI\xfb", "", "^qcow2$"},
		{hostfile.File{Path: "a.raw", Size: 512}, "QFI\xfb", "raw", "^raw$"},
		{hostfile.File{Path: "a-flat.vmdk", Size: 512}, "", "", "^raw$"},
		{hostfile.File{Path: "a.raw", Size: 512}, "QFI\xfb", "", "named like a raw image"},
		{hostfile.File{Path: "a.QCOW2", Size: 512}, "<html>", "", "named like a qcow2 image"},
		{hostfile.File{Size: 512}, "KDMV", "vhdx", "is not a vhdx image"},
		{hostfile.File{Path: "a", Size: 512}, "\xfd7zXZ", "", "compressed with xz.*'xz -d < a > a.unpacked'"},
		{hostfile.File{Path: "a b.raw.xz", Size: 512}, "\xfd7zXZ", "raw", `'xz -d -k "a b.raw.xz"'`},
		{hostfile.File{Path: "a.raw", Size: 511}, "\x1f\x8b\x08", "raw", "compressed with gzip"},
		{hostfile.File{Path: "a.raw", Size: 512}, "\x1f\x8b\x08", "raw", "^raw$"},
		{hostfile.File{Path: "a.qcow2.gz", Size: 512}, "QFI\xfb", "", "^qcow2$"},
		{hostfile.File{Path: "a.box", Size: 512}, "\x1f\x8b\x08", "qcow2", "'tar -xf a.box'"},
		{hostfile.File{Path: "a.box", Size: 512}, "PK\x03\x04", "", "'unzip a.box'"},
		{hostfile.File{Path: "a.ova", Size: 512}, strings.Repeat("x", 257) + "ustar", "", "'virtlvm guest import a.ova'"},
		{hostfile.File{Path: "dump", Size: 512}, "VMA\x00", "", "'vma extract dump dump.unpacked'"},
		{hostfile.File{Path: "fixed.VHD", Size: 512}, "", "", "convert -f vpc"},
		{hostfile.File{Path: "a.qcow2", Size: 512}, "QFI\xfb\x00\x00\x00\x01", "", "convert -f qcow "},
		{hostfile.File{Size: 512, Device: 1}, "QFI\xfb", "", "a guest may have written"},
		{hostfile.File{Size: 513}, "", "", "truncated"},
		{hostfile.File{}, "", "raw", "is empty"},
	} {
		got, err := decideFormat(tt.file, []byte(tt.start), tt.declared)
		if err != nil {
			got = err.Error()
		}
		assert.Regexp(t, tt.want, got)
	}
}

func TestTruncation(t *testing.T) {
	data := make([]byte, 1<<20)
	_, _ = rand.Read(data)
	for options, victim := range map[string]string{
		"qcow2": "image", "qcow2 -o data_file=data": "data", "vhdx -o block_size=1M": "image", "vmdk": "image",
		"vmdk -o subformat=monolithicFlat": "image-flat", "vmdk -o subformat=twoGbMaxExtentSparse": "image-s001",
		"qcow2 --object secret,id=s,data=x -o encrypt.format=luks,encrypt.key-secret=s,encrypt.iter-time=1": "image",
	} {
		t.Run(options, func(t *testing.T) {
			dir, fs := t.TempDir()+"/", &hostfile.FS{}
			t.Chdir(dir)
			require.NoError(t, os.WriteFile("raw", data, 0o600))
			for {
				out, err := exec.Command("qemu-img", strings.Fields("convert -O "+options+" raw image")...).CombinedOutput()
				if !strings.Contains(string(out), "accurate CPU usage") { // the PBKDF benchmark fails at random
					require.NoError(t, err, "%s", out)
					break
				}
			}
			open := func(_, name string) (hostfile.File, error) { return fs.Stat(t.Context(), dir+name) }
			check := func() error {
				f, err := open("", "image")
				require.NoError(t, err)
				d, err := Inspect(t.Context(), fs, f, "", open)
				if err != nil {
					return err
				}
				d.File.Untrusted = true
				return d.Check(t.Context(), fs)
			}
			require.NoError(t, check())
			whole, err := open("", victim)
			require.NoError(t, err)
			for _, size := range []int64{whole.Size - 512, whole.Size - 1<<19, 1024, 100, 8} {
				require.NoError(t, os.Truncate(victim, size))
				assert.ErrorContains(t, check(), "truncated", "%d of %d bytes", size, whole.Size)
			}
		})
	}
}
