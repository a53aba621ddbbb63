package placement

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/platform"
)

// oneCPU is a hypervisor that provides only its own CPU.
type oneCPU struct {
	Hypervisor
	cpu string
}

func (h oneCPU) Platform(context.Context) (platform.Host, error) {
	return platform.Host{CPU: h.cpu}, nil
}

func (h oneCPU) Provides(_ context.Context, v platform.Virtual) error {
	if v.CPU != "" && v.CPU != h.cpu {
		return errors.New("incompatible CPU")
	}
	return nil
}

func TestCPUOfRunningGuest(t *testing.T) {
	const own = "<cpu><model>EPYC</model></cpu>"
	l := Local{Hypervisor: oneCPU{cpu: own}}
	for element, want := range map[string]string{
		"<cpu mode='host-passthrough'/>":    own,
		"<cpu mode='maximum'/>":             own,
		"<cpu><model>Haswell</model></cpu>": "", // it runs here although the comparison fails
	} {
		assert.Equal(t, &want, l.Live(t.Context(), "vm1", []byte("<domain>"+element+"</domain>")).CPU, element)
	}
}

func TestHostDevices(t *testing.T) {
	l := Local{Hypervisor: oneCPU{}}
	l.Host.Resolver = &domain.Resolver{Root: t.TempDir()}
	needs := platform.NeedsOf([]byte(`<domain><devices>
<hostdev mode='subsystem' type='pci'><source><address domain='0x0000' bus='0x3b' slot='0x00' function='0x1'/></source></hostdev>
<hostdev mode='subsystem' type='usb'><source><vendor id='0x0529'/><product id='0x0001'/></source></hostdev>
</devices></domain>`))
	missingAfter := func(device, uevent string) []string {
		dir := filepath.Join(l.Host.Resolver.Root, "sys/bus", device)
		require.NoError(t, os.MkdirAll(dir, 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, "uevent"), []byte(uevent), 0o600))
		return l.hardwareCheck(t.Context())(needs)
	}
	assert.Len(t, missingAfter("usb/devices/1-1", "PRODUCT=529/10/100\n"), 2)
	assert.Len(t, missingAfter("usb/devices/1-2", "PRODUCT=529/1/100\n"), 1)
	assert.Empty(t, missingAfter("pci/devices/0000:3b:00.1", ""))
}
