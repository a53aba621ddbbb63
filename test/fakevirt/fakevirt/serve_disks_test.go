package main

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/rpc"
)

const (
	seededUUID = "11111111-2222-3333-4444-666666666666"
	seeded     = `<domain type='qemu'><name>seeded</name><uuid>` + seededUUID + `</uuid><memory>1024</memory><devices>
<disk type='block' device='disk' snapshot='no'><driver name='qemu' type='raw'/><source dev='/dev/vg/seed'/>
<target dev='vdz' bus='virtio'/><serial>virtlvm-seed</serial></disk>
<disk type='block' device='disk'><driver name='qemu' type='raw'/><source dev='/dev/vg/root'/><target dev='vda' bus='virtio'/></disk>
</devices></domain>`
)

// served is a host with the running guest "seeded", and the daemon's client for it.
type served struct {
	*rpc.Virt
	dir string
}

func serveSeeded(t *testing.T) served {
	t.Helper()
	dir := t.TempDir()
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "dev/vg"), 0o755))
	for _, name := range []string{"seed", "root", "data", "overlay"} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, "dev/vg", name), make([]byte, 8192), 0o600))
	}
	environ := []string{"FAKEVIRT_DIR=" + dir, "FAKEVIRT_LIFE=3h"}
	code := make(chan int, 1)
	go func() { code <- run(t.Context(), []string{"serve"}, environ, io.Discard, io.Discard) }()
	t.Cleanup(func() {
		assert.Zero(t, <-code)
		run(context.Background(), []string{"destroy", "seeded"}, environ, io.Discard, io.Discard)
	})

	v := rpc.New(rpc.Options{Dir: filepath.Join(dir, "run/libvirt"), Timeout: time.Minute})
	require.Eventually(t, func() bool { return v.Define(t.Context(), seeded) == nil }, time.Minute, 10*time.Millisecond)
	require.NoError(t, v.Start(t.Context(), seededUUID))
	return served{Virt: v, dir: dir}
}

func (s served) read(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(s.dir, path))
	require.NoError(t, err)
	return string(content)
}

// disk returns a disk of the running guest.
func (s served) disk(t *testing.T, target string) libvirtxml.DomainDisk {
	t.Helper()
	status := s.read(t, "run/libvirt/qemu/seeded.xml")
	var dom libvirtxml.Domain
	require.NoError(t, dom.Unmarshal(status[strings.Index(status, "<domain "):]))
	for _, disk := range dom.Devices.Disks {
		if disk.Target.Dev == target {
			return disk
		}
	}
	require.FailNow(t, "the guest has no disk "+target)
	return libvirtxml.DomainDisk{}
}

func TestGuestSparesItsSeed(t *testing.T) {
	s := serveSeeded(t)
	assert.Empty(t, strings.Trim(s.read(t, "dev/vg/seed"), "\x00"))
	assert.Contains(t, s.read(t, "dev/vg/root"), "seeded runs on")
}

func TestGuestLivesAsLongAsConfigured(t *testing.T) {
	s := serveSeeded(t)
	pid := regexp.MustCompile(`pid (\d+)`).FindStringSubmatch(s.read(t, "dev/vg/root"))
	require.NotEmpty(t, pid)
	arguments, err := os.ReadFile(filepath.Join("/proc", pid[1], "cmdline"))
	require.NoError(t, err)
	assert.Contains(t, string(arguments), "-life\x003h0m0s")
}

func TestAttachedDiskKeepsItsDriver(t *testing.T) {
	s := serveSeeded(t)
	require.NoError(t, s.AttachDisk(t.Context(), seededUUID, rpc.Disk{Device: "/dev/vg/data", Target: "vdb", Format: "raw"}, rpc.InGuest))
	assert.Equal(t, "none", s.disk(t, "vdb").Driver.Cache)
}

func TestSnapshotSkipsExcludedDisk(t *testing.T) {
	s := serveSeeded(t)
	overlays := map[string]api.Image{"vda": {Path: "/dev/vg/overlay", Format: "qcow2"}}
	require.NoError(t, s.SwitchToOverlays(t.Context(), seededUUID, []string{"vda", "vdz"}, overlays))
	assert.Equal(t, "/dev/vg/overlay", s.disk(t, "vda").Source.Block.Dev)
	assert.Equal(t, "raw", s.disk(t, "vdz").Driver.Type)
}

func TestDiskLimitIsSetAndRemoved(t *testing.T) {
	s := serveSeeded(t)
	limit := func(to api.DiskLimit) error {
		return s.EditLive(t.Context(), seededUUID, domainedit.Edit{Limits: api.LimitChange{DiskLimit: &to}})
	}
	require.NoError(t, limit(api.DiskLimit{IOPS: 500}))
	assert.EqualValues(t, 500, s.disk(t, "vda").IOTune.TotalIopsSec)
	require.NoError(t, limit(api.DiskLimit{}))
	assert.Nil(t, s.disk(t, "vda").IOTune)
}
