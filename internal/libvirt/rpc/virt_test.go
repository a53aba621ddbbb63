package rpc

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

const uuid = "01020300-0000-0000-0000-000000000000"

var ctx = context.Background()

var both = []string{"libvirt-sock", "libvirt-sock-ro"}

func TestJobStats(t *testing.T) {
	f := newFake(t, both...)
	ullong := func(name string, n uint64) []byte { return xdr(name, uint32(4), n) }
	params := xdr(uint32(2), uint32(6), ullong("data_total", 100), ullong("data_processed", 40), ullong("data_remaining", 60),
		ullong("memory_bps", 7), ullong("memory_iteration", 3), xdr("auto_converge_throttle", uint32(1), uint32(20)))
	f.set(procJobStats, params)
	v := New(Options{Dir: f.dir})
	j, err := v.JobStats(ctx, uuid)
	require.NoError(t, err)
	assert.Equal(t, Job{Active: true, Total: 100, Done: 40, Remaining: 60, Speed: 7, Iteration: 3, Throttle: 20}, j)
	assert.Equal(t, "libvirt-sock-ro", f.last(procJobStats).socket)
	assert.Equal(t, xdr([16]byte{1, 2, 3}), f.last(procLookupUUID).args)

	f.set(procJobStats, xdr(uint32(2), uint32(3),
		ullong("downtime", 1<<63-1), ullong("memory_constant", 2), ullong("memory_page_size", 4096)))
	j, err = v.JobStats(ctx, uuid)
	require.NoError(t, err)
	assert.Equal(t, Job{Active: true, Empty: 8192, Downtime: UnknownDowntime}, j)

	// A backup reports only disk statistics.
	f.set(procJobStats, xdr(uint32(2), uint32(3), ullong("disk_total", 100), ullong("disk_processed", 40), ullong("disk_remaining", 60)))
	j, err = v.JobStats(ctx, uuid)
	require.NoError(t, err)
	assert.Equal(t, Job{Active: true, Total: 100, Done: 40, Remaining: 60}, j)

	f.set(procJobStats, xdr(uint32(0), uint32(0)))
	j, err = v.JobStats(ctx, uuid)
	require.NoError(t, err)
	assert.Equal(t, Job{}, j)
}

func TestBackup(t *testing.T) {
	f := newFake(t, both...)
	v := New(Options{Dir: f.dir})
	dom := xdr("vm1", [16]byte{1, 2, 3}, uint32(5))
	f.set(procFSFreeze, xdr(uint32(2)))
	require.NoError(t, v.Freeze(ctx, uuid))
	assert.Equal(t, xdr(dom, uint32(0), uint32(0)), f.last(procFSFreeze).args)
	require.NoError(t, v.BeginBackup(ctx, uuid, "<domainbackup/>"))
	assert.Equal(t, xdr(dom, "<domainbackup/>", uint32(0), uint32(1)), f.last(procBackupBegin).args)

	operation := func(n uint32) []byte { return xdr("operation", uint32(1), n) }
	for want, reply := range map[Job][]byte{
		{Backup: true, Completed: true}: xdr(uint32(3), uint32(1), operation(9)),
		{Backup: true, Error: "full"}:   xdr(uint32(4), uint32(2), operation(9), "errmsg", uint32(7), "full"),
		{Completed: true}:               xdr(uint32(3), uint32(1), operation(5)),
	} {
		f.set(procJobStats, reply)
		job, err := v.CompletedJob(ctx, uuid)
		require.NoError(t, err)
		assert.Equal(t, want, job)
		assert.Equal(t, xdr(dom, uint32(1|2)), f.last(procJobStats).args)
	}
	for reply, want := range map[error]bool{libvirtError{55, "not running"}: true, libvirtError{42, "not found"}: true, libvirtError{68, "timed out"}: false} {
		f.set(procJobStats, reply)
		_, err := v.JobStats(ctx, uuid)
		assert.Equal(t, want, NotRunning(err), reply)
	}
}

func TestThaw(t *testing.T) {
	f := newFake(t, both...)
	v := New(Options{Dir: f.dir})
	f.set(procFSThaw, xdr(uint32(2)))
	require.NoError(t, v.Thaw(ctx, uuid))
	assert.Equal(t, "libvirt-sock", f.last(procFSThaw).socket)
	f.set(procFSThaw, libvirtError{74, "QEMU guest agent is not connected"})
	require.ErrorContains(t, v.Thaw(ctx, uuid), "cannot thaw the file systems of the guest: QEMU guest agent is not connected")
}

func TestBlockJob(t *testing.T) {
	f := newFake(t, both...)
	v := New(Options{Dir: f.dir})
	f.set(procBlockJobInfo, xdr(uint32(1), uint32(2), uint64(4096), uint64(10), uint64(20)))
	j, err := v.BlockJob(ctx, uuid, "vda")
	require.NoError(t, err)
	assert.Equal(t, BlockJob{Found: true, Copy: true, Done: 10, End: 20, Bandwidth: 4096}, j)
	dom := xdr("vm1", [16]byte{1, 2, 3}, uint32(5))
	assert.Equal(t, xdr(dom, "vda", uint32(1)), f.last(procBlockJobInfo).args, "in bytes")
	require.NoError(t, v.LimitBlockJob(ctx, uuid, "vda", 512<<10))
	assert.Equal(t, request{"libvirt-sock", procBlockJobSpeed, xdr(dom, "vda", uint64(512<<10), uint32(1))}, f.last(procBlockJobSpeed))
	f.set(procBlockJobInfo, xdr(uint32(0), uint32(0), uint64(0), uint64(0), uint64(0)))
	j, err = v.BlockJob(ctx, uuid, "vda")
	require.NoError(t, err)
	assert.Equal(t, BlockJob{}, j)

	f.set(procGetXML, xdr(definition))
	require.NoError(t, v.BlockCopy(ctx, uuid, "vda", "/dev/vg2/l&v", "raw", 1<<20))
	doc := `<disk type="block" device="disk">
  <driver name="qemu" type="raw"></driver>
  <source dev="/dev/vg2/l&amp;v">
    <encryption format="luks"></encryption>
  </source>
</disk>`
	assert.Equal(t, request{"libvirt-sock", procBlockCopy, xdr(dom, "vda", doc, uint32(1), "bandwidth", uint32(4), uint64(1<<20), uint32(2|4))}, f.last(procBlockCopy), "no synchronous writes")
	require.NoError(t, v.Pivot(ctx, uuid, "vda"))
	assert.Equal(t, request{"libvirt-sock", procBlockJobAbort, xdr(dom, "vda", uint32(2))}, f.last(procBlockJobAbort))
	require.NoError(t, v.AbortBlockJob(ctx, uuid, "vda"))
	assert.Equal(t, xdr(dom, "vda", uint32(0)), f.last(procBlockJobAbort).args)
	require.NoError(t, v.AbortJob(ctx, uuid))
	assert.Equal(t, request{"libvirt-sock", procAbortJob, dom}, f.last(procAbortJob))
}

func TestState(t *testing.T) {
	f := newFake(t, both...)
	v := New(Options{Dir: f.dir})
	for number, want := range map[uint32]State{1: {Running: true}, 3: {}, 5: {Off: true}} {
		f.set(procGetState, xdr(number, uint32(1)))
		s, err := v.State(ctx, uuid)
		require.NoError(t, err)
		assert.Equal(t, want, s)
	}
	f.set(procGetXML, xdr("<domain/>"))
	doc, err := v.Live(ctx, uuid)
	require.NoError(t, err)
	assert.Equal(t, "<domain/>", string(doc))
	assert.Equal(t, "libvirt-sock-ro", f.last(procGetXML).socket)
}

// A read-only socket may not be there; the daemons may be modular.
func TestSockets(t *testing.T) {
	for name, tt := range map[string]struct {
		there         []string
		read, written string
	}{
		"both":            {both, "libvirt-sock-ro", "libvirt-sock"},
		"no read-only":    {[]string{"libvirt-sock"}, "libvirt-sock", "libvirt-sock"},
		"modular":         {[]string{"virtqemud-sock", "virtqemud-sock-ro"}, "virtqemud-sock-ro", "virtqemud-sock"},
		"modular, proxyd": {[]string{"virtqemud-sock", "virtqemud-sock-ro", "libvirt-sock", "libvirt-sock-ro"}, "virtqemud-sock-ro", "virtqemud-sock"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFake(t, tt.there...)
			f.set(procGetState, xdr(uint32(1), uint32(1)))
			v := New(Options{Dir: f.dir})
			_, err := v.State(ctx, uuid)
			require.NoError(t, err)
			assert.Equal(t, tt.read, f.last(procGetState).socket)
			require.NoError(t, v.AbortJob(ctx, uuid))
			assert.Equal(t, tt.written, f.last(procAbortJob).socket)
		})
	}
}

func TestErrors(t *testing.T) {
	f := newFake(t, both...)
	v := New(Options{Dir: f.dir, Timeout: 20 * time.Second})
	f.set(procLookupUUID, libvirtError{42, "Domain not found: no domain with matching uuid"})
	_, err := v.JobStats(ctx, uuid)
	require.EqualError(t, err, "cannot query the progress of the guest's job: Domain not found: no domain with matching uuid")
	assert.Equal(t, api.KindNotFound, api.KindOf(err))

	f.set(procLookupUUID, xdr("vm1", [16]byte{}, uint32(5)))
	f.set(procAbortJob, libvirtError{55, "Requested operation is not valid: no job is active on the domain"})
	assert.Equal(t, api.KindInUse, api.KindOf(v.AbortJob(ctx, uuid)))

	f.set(procAbortJob, errBreak)
	err = v.AbortJob(ctx, uuid)
	require.EqualError(t, err, "cannot abort the job of the guest: the connection to libvirt was lost before it responded")
	assert.Equal(t, api.KindUnknown, api.KindOf(err))

	err = New(Options{Dir: f.dir + "/none"}).AbortJob(ctx, uuid)
	require.ErrorContains(t, err, "libvirt cannot be reached")
	assert.Equal(t, api.KindUnreachable, api.KindOf(err))

	require.ErrorContains(t, v.AbortJob(ctx, "vm1"), "invalid UUID")
}

// libvirt does not answer while a hook runs: the call gives up, and the next one works.
func TestDeadline(t *testing.T) {
	for _, proc := range []uint32{procAuthList, procOpen, procLookupUUID, procGetState} {
		f := newFake(t, both...)
		f.set(procGetState, xdr(uint32(1), uint32(1)))
		f.hang, f.hangOn = make(chan struct{}), proc
		v := New(Options{Dir: f.dir, Timeout: 50 * time.Millisecond})
		_, err := v.State(ctx, uuid)
		for errors.Is(err, context.DeadlineExceeded) && api.KindOf(err) == api.KindUnreachable { // too slow to connect
			_, err = v.State(ctx, uuid)
		}
		require.ErrorContains(t, err, "libvirt timed out", proc)
		assert.Equal(t, api.KindUnknown, api.KindOf(err))
		f.mu.Lock()
		close(f.hang)
		f.hang = nil
		f.mu.Unlock()
		v = New(Options{Dir: f.dir, Timeout: 20 * time.Second})
		_, err = v.State(ctx, uuid)
		require.NoError(t, err)
	}
}

const definition = `<domain type='kvm'>
  <name>vm1</name>
  <metadata><x:note xmlns:x="u"><devices><disk><target dev='vda'/></disk></devices></x:note></metadata>
  <devices>
    <disk type='block' device='disk'>
      <driver name='qemu' type='raw' cache='none'/>
      <source dev='/dev/vg_san/vm1'>
        <encryption format='luks'/>
      </source>
      <target dev='vda' bus='virtio'/><!-- kept -->
      <future thing='yes'/>
    </disk>
    <disk type='block' device='disk'>
      <source dev="/dev/vg_san/data"/>
      <target dev='vdb' bus='virtio'/>
    </disk>
  </devices>
</domain>`

func TestRedefineDisk(t *testing.T) {
	f := newFake(t, both...)
	f.set(procGetXML, xdr(definition))
	v := New(Options{Dir: f.dir})
	require.NoError(t, v.RedefineDisk(ctx, uuid, "vda", DiskSource{Path: "/dev/vg_san/vm1"}, DiskSource{Path: "/dev/vg2/vm1"}))
	c := f.last(procUpdateDevice)
	assert.Equal(t, "libvirt-sock", c.socket)
	want := `<disk type="block" device="disk">
      <driver name="qemu" type="raw" cache="none"/>
      <source dev="/dev/vg2/vm1">
        <encryption format="luks"/>
      </source>
      <target dev="vda" bus="virtio"/><!-- kept -->
      <future thing="yes"/>
    </disk>`
	assert.Equal(t, xdr("vm1", [16]byte{1, 2, 3}, uint32(5), want, uint32(2)), c.args)
	assert.Equal(t, xdr("vm1", [16]byte{1, 2, 3}, uint32(5), uint32(1|2)), f.last(procGetXML).args)
}

func TestReplaceSource(t *testing.T) {
	at := func(path string) DiskSource { return DiskSource{Path: path} }
	disk, err := replaceSource([]byte(definition), "vdb", at("/dev/vg_san/data"), at("/dev/vg2/data"))
	require.NoError(t, err)
	assert.Contains(t, string(disk), `<source dev="/dev/vg2/data"/>`)
	for _, tt := range [][2]string{{"vdc", "/dev/vg_san/vm1"}, {"vda", "/dev/vg_san/other"}, {"vdb", "/dev/vg_san/vm1"}} {
		_, err := replaceSource([]byte(definition), tt[0], at(tt[1]), at("/dev/vg2/x"))
		require.Error(t, err, tt)
	}
	for _, doc := range []string{"", "<domain>", "<domain><devices><disk><target dev='vda'/></disk></devices></domain>", "<domain><devices><disk><source file='/x'/><target dev='vda'/></disk></devices></domain>"} {
		_, err := replaceSource([]byte(doc), "vda", at("/dev/vg_san/vm1"), at("/dev/vg2/x"))
		require.Error(t, err, doc)
	}
}

func TestReplaceSourceForms(t *testing.T) {
	for _, tt := range []struct {
		disk     string
		from, to DiskSource
		want     string // "": refused
	}{
		{
			"<disk device='disk' type='file'><driver name='qemu' type='raw'/><source file='/dev/vg/a' index='1'/><target dev='vda'/></disk>",
			DiskSource{Path: "/dev/vg/a"},
			DiskSource{Path: "/dev/two/a", Format: "qcow2"},
			`<disk device="disk" type="block"><driver name="qemu" type="qcow2"/><source index="1" dev="/dev/two/a"/><target dev="vda"/></disk>`,
		},
		{
			"<disk type='volume'><source volume='a' mode='host' pool='old'/><driver type='qcow2'/><target dev='vda'/></disk>",
			DiskSource{Pool: "old", Volume: "a"},
			DiskSource{Pool: "n&w", Volume: "b"},
			`<disk type="volume"><source mode="host" pool="n&amp;w" volume="b"/><driver type="qcow2"/><target dev="vda"/></disk>`,
		},
		{
			"<disk type='volume'><driver type='qcow2'/><source pool='old' volume='a'/><target dev='vda'/></disk>",
			DiskSource{Pool: "old", Volume: "a"},
			DiskSource{Path: "/dev/two/a", Format: "raw"},
			`<disk type="block"><driver type="raw"/><source dev="/dev/two/a"/><target dev="vda"/></disk>`,
		},
		{
			"<disk type='block'><source dev='/dev/vg/a'/><target dev='vda'/></disk>",
			DiskSource{Path: "/dev/vg/a"},
			DiskSource{Pool: "p", Volume: "a", Format: "raw"},
			`<disk type="volume"><source pool="p" volume="a"/><target dev="vda"/></disk>`,
		},
		{
			`<disk type='block' xmlns:x='u'><source x:dev='1' note=" dev='x'" dev='/dev/vg/a'/><x:source dev='y'/><target dev='vda'/></disk>`,
			DiskSource{Path: "/dev/vg/a"},
			DiskSource{Path: `/dev/"/><a`},
			`<disk type="block" xmlns:x="u"><source x:dev="1" note=" dev='x'" dev="/dev/&quot;/>&lt;a"/><x:source dev="y"/><target dev="vda"/></disk>`,
		},
		{
			"<disk type='block' snapshot='no'><driver type='qcow2' discard='unmap' discard_no_unref='on'><metadata_cache/></driver><source dev='/dev/vg/a'/><target dev='vda'/><serial>a&#9;b</serial><boot order='1'/></disk>",
			DiskSource{Path: "/dev/vg/a"},
			DiskSource{Path: "/dev/two/a", Format: "raw"},
			`<disk type="block" snapshot="no"><driver type="raw" discard="unmap"/><source dev="/dev/two/a"/><target dev="vda"/><serial>a` + "\t" + `b</serial><boot order="1"/></disk>`,
		},
		{"<disk type='block'><source dev='/dev/vg/a'/><target dev='vda'/></disk>", DiskSource{Path: "/dev/vg/a"}, DiskSource{Path: "/dev/two/a", Format: "qcow2"}, ""},
		{"<disk type='volume'><source pool='old' volume='a'/><target dev='vda'/></disk>", DiskSource{Pool: "old", Volume: "b"}, DiskSource{Path: "/dev/two/a"}, ""},
	} {
		got, err := replaceSource([]byte("<domain><devices>"+tt.disk+"</devices></domain>"), "vda", tt.from, tt.to)
		if tt.want == "" {
			require.Error(t, err, tt.disk)
			continue
		}
		require.NoError(t, err, tt.disk)
		assert.Equal(t, tt.want, string(got))
	}
}
