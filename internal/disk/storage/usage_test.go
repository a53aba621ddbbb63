package storage

import (
	"encoding/json"
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestUsageAgreesWithQemuImg(t *testing.T) {
	for _, option := range []string{"compat=1.1", "compat=0.10", "cluster_size=512", "refcount_bits=2", "refcount_bits=64", "extended_l2=on"} {
		t.Run(option, func(t *testing.T) {
			path := t.TempDir() + "/image"
			require.NoError(t, exec.Command("qemu-img", "create", "-f", Qcow2, "-o", option, path, "1G").Run())
			require.NoError(t, exec.Command("qemu-io", "-d", "unmap", "-c", "write 0 1M", "-c", "write -c 2M 64k", "-c", "write 900M 192k", "-c", "discard 0 1M", path).Run())
			out, err := exec.Command("qemu-img", "check", "--output=json", path).Output()
			require.NoError(t, err)
			var want struct {
				End int64 `json:"image-end-offset"`
			}
			require.NoError(t, json.Unmarshal(out, &want))

			u, err := ReadUsage(t.Context(), path)
			require.NoError(t, err)
			assert.Equal(t, want.End, u.End)
			assert.Equal(t, want.End-1<<20, u.Used)
			mapped, err := MappedSize(func(r Range) ([]byte, error) { return Read(t.Context(), path, r) }, 64<<10)
			require.NoError(t, err)
			assert.EqualValues(t, 256<<10, mapped)

			require.NoError(t, os.Truncate(path, 1024))
			_, err = ReadUsage(t.Context(), path)
			assert.Error(t, err)
		})
	}
}
