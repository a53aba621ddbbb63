package step

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/disk/hostfile"
)

func TestConvertStep(t *testing.T) {
	const checkArguments = `[ "$LIBGUESTFS_BACKEND $1 $2 $3 $4 $(cat "$5")" = "direct --root single -i libvirtxml <domain/>" ] || exit 9`
	for _, tt := range []struct{ script, want string }{
		{`printf 'virt-v2v-in-place: This guest has virtio \ndrivers installed.\n'`, ""},
		{"echo This guest does not have virtio drivers installed.", "virt-v2v found no virtio drivers for the guest; for Windows, install virtio-win on this host, or omit --convert\n"},
		{`printf 'v2v: warning: a\nv2v: error: no root \ndevice.\n\nIf reporting bugs\n' >&2; exit 1`, "virt-v2v failed with exit code 1: no root device; correct this, or omit --convert\n"},
	} {
		program := t.TempDir() + "/virt-v2v-in-place"
		require.NoError(t, os.WriteFile(program, []byte("#!/bin/sh\n"+checkArguments+"\n"+tt.script), 0o700))
		var out strings.Builder
		code := Host{Files: &hostfile.FS{}, Stdout: &out, Stderr: &out}.Run(t.Context(), ConvertStep(program, "<domain/>")[2:])
		assert.Equal(t, tt.want, out.String())
		assert.Equal(t, tt.want == "", code == 0)
	}
}
