package rpc

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/dirstamp"
	"virtlvm/internal/libvirt/platform"
)

func TestPlatformIsKeptUntilQEMUChanges(t *testing.T) {
	v := New(Options{Dir: t.TempDir()}) // without libvirt
	known := platform.Host{Type: "kvm", Emulator: filepath.Join(t.TempDir(), "qemu")}
	stamp := dirstamp.OfPaths("", append(platformPaths(), known.Emulator)...)

	v.o.platform.Store(&knownPlatform{known, stamp, time.Now().Add(-platformMaxAge)})
	_, err := v.Platform(t.Context())
	require.ErrorContains(t, err, "libvirt cannot be reached")

	v.o.platform.Store(&knownPlatform{known, stamp, time.Now()})
	host, err := v.Platform(t.Context())
	require.NoError(t, err)
	assert.Equal(t, known, host)

	require.NoError(t, os.WriteFile(known.Emulator, nil, 0o600))
	_, err = v.Platform(t.Context())
	require.ErrorContains(t, err, "libvirt cannot be reached")
}
