package hostfile

import (
	"fmt"
	"io"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestConfinedProgramEntersTheRootOfAnotherProcess(t *testing.T) {
	path := t.TempDir() + "/image"
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	h, f := &FS{Root: fmt.Sprintf("/proc/%d/root", os.Getppid())}, File{Path: path, Untrusted: true}
	code, err := h.Run(t.Context(), []File{f}, []string{"cat", f.Ref()}, io.Discard, io.Discard)
	if err != nil { // without CAP_SYS_CHROOT, which is checked after the path
		require.ErrorIs(t, err, unix.EPERM)
	}
	require.Zero(t, code)
}

func TestPathOfAFileGrantsNoVolume(t *testing.T) {
	f := File{Path: `/srv/a "b" /dev/mapper/root/disk.vmdk`, ByName: true}
	argv := []string{"qemu-img", f.Path, `json:{"filename":"/srv/a \"b\" /dev/mapper/root/disk.vmdk"}`, "/dev/vg/new"}
	require.Equal(t, []string{"/dev/vg/new"}, volumesIn(argv, []File{f}))
}
