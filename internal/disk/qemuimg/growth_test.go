package qemuimg

import (
	"os/exec"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/disk/storage"
)

func TestCommitGrowth(t *testing.T) {
	for _, options := range [][2]string{
		{"compat=1.1", "compat=1.1"},
		{"compat=0.10", "compat=1.1"},
		{"cluster_size=4k", "compat=1.1"},
		{"cluster_size=1M", "compat=1.1"},
		{"extended_l2=on", "extended_l2=on"},
	} {
		t.Run(options[0], func(t *testing.T) {
			base, top := t.TempDir()+"/base", t.TempDir()+"/top"
			tool := func(argv ...string) {
				out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput()
				require.NoError(t, err, string(out))
			}
			end := func() int64 {
				u, err := storage.ReadUsage(t.Context(), base)
				require.NoError(t, err)
				return u.End
			}
			tool("qemu-img", "create", "-f", "qcow2", "-o", options[0], base, "2G")
			tool("qemu-io", "-t", "unsafe", "-c", "write 0 4M", base)
			tool("qemu-img", "create", "-f", "qcow2", "-o", options[1], "-F", "qcow2", "-b", base, top)
			tool("qemu-io", "-t", "unsafe", "-c", "write 1M 5M", "-c", "write 1500M 512", "-c", "write -z 100M 128k", top)
			growth, err := CommitGrowth(t.Context(), top, base)
			require.NoError(t, err)
			before := end()
			tool("qemu-img", "commit", "-d", "-t", "unsafe", top)
			assert.GreaterOrEqual(t, growth, end()-before)
			assert.Less(t, growth, end()-before+256<<10)

			_, err = CommitGrowth(t.Context(), top, base+".missing")
			assert.ErrorContains(t, err, "base.missing")
		})
	}
}
