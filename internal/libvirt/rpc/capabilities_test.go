package rpc

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/libvirt/platform"
)

func TestPlatformIsRepeatedOnlyOnRequestAndWhileRecent(t *testing.T) {
	v := New(Options{Dir: t.TempDir()}) // without libvirt
	known := platform.Host{Type: "kvm"}
	recently := platform.Recently(t.Context())

	v.o.platform.Store(&knownPlatform{known, time.Now().Add(time.Hour)})
	host, err := v.Platform(recently)
	require.NoError(t, err)
	assert.Equal(t, known, host)

	v.o.platform.Store(&knownPlatform{known, time.Now()})
	_, err = v.Platform(t.Context())
	require.ErrorContains(t, err, "libvirt cannot be reached")

	v.o.platform.Store(&knownPlatform{known, time.Now().Add(-time.Minute)})
	_, err = v.Platform(recently)
	require.ErrorContains(t, err, "libvirt cannot be reached")
}
